//go:build !windows

package jointab

import (
	"os"
	"os/exec"
)

// passPipes gives Chromium its ends of the pipes, which it expects as descriptors 3 and 4.
func passPipes(process *exec.Cmd, input, output *os.File) {
	process.ExtraFiles = []*os.File{input, output}
}
