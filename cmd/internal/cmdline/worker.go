package cmdline

import (
	"os"
	"path/filepath"
)

// Browser is the value of --gpu that selects an installed Chromium. Any other value is the path of
// a wgpu-native library.
const Browser = "browser"

// WorkerKeyFile returns the default path of a worker's key file.
func WorkerKeyFile() string {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "shardy-worker.key"
	}
	return filepath.Join(dir, "shardy", "worker.key")
}
