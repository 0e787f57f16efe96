package jointab

import (
	"errors"
	"os"
	"os/exec"
	"strings"
)

// ErrNoBrowser means that no Chromium executable was found.
var ErrNoBrowser = errors.New("cannot find Chromium: PATH contains none of " + strings.Join(executableNames, ", "))

// ErrRoot means that the process runs as root, for which Chromium has no sandbox.
var ErrRoot = errors.New("cannot run Chromium as root, because it then has no sandbox: run this command as another user")

// Sandboxed returns ErrRoot if the process runs as root, and nil otherwise.
func Sandboxed() error {
	if os.Getuid() == 0 {
		return ErrRoot
	}
	return nil
}

var executableNames = []string{"chromium", "chromium-browser", "google-chrome", "chrome"}

// Find returns the path of an installed Chromium.
func Find() (string, error) {
	for _, name := range executableNames {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", ErrNoBrowser
}
