package jointab

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

// ErrNoBrowser means that no Chromium executable was found.
var ErrNoBrowser = errors.New("cannot find Chromium: PATH contains none of " + strings.Join(executableNames, ", ") +
	", and it is not in a standard location; install Chrome or Chromium, or add its directory to PATH")

// ErrRoot means that the process runs as root, for which Chromium has no sandbox.
var ErrRoot = errors.New("cannot run Chromium as root, because it then has no sandbox: run this command as another user")

// Sandboxed returns ErrRoot if the process runs as root, and nil otherwise.
func Sandboxed() error {
	if os.Getuid() == 0 {
		return ErrRoot
	}
	return nil
}

var executableNames = []string{"chromium", "chromium-browser", "google-chrome", "google-chrome-stable", "chrome"}

// Find returns the path of an installed Chromium. It prefers one on PATH.
func Find() (string, error) { return find(runtime.GOOS) }

func find(system string) (string, error) {
	for _, name := range slices.Concat(executableNames, standardLocations(system)) {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", ErrNoBrowser
}

// standardLocations lists the paths that the installers for macOS and Windows use. They do not extend PATH.
func standardLocations(system string) (paths []string) {
	var roots, programs []string
	switch system {
	case "darwin":
		roots = []string{os.Getenv("HOME"), "/"}
		programs = []string{
			"Applications/Chromium.app/Contents/MacOS/Chromium",
			"Applications/Google Chrome.app/Contents/MacOS/Google Chrome",
		}
	case "windows":
		roots = []string{os.Getenv("LocalAppData"), os.Getenv("ProgramFiles"), os.Getenv("ProgramFiles(x86)")}
		programs = []string{"Chromium/Application/chrome.exe", "Google/Chrome/Application/chrome.exe"}
	}
	for _, root := range roots {
		if root == "" { // The path would be relative to the working directory.
			continue
		}
		for _, program := range programs {
			paths = append(paths, filepath.Join(root, program))
		}
	}
	return paths
}
