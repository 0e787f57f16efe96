package confine

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/landlock-lsm/go-landlock/landlock"
	landlocksys "github.com/landlock-lsm/go-landlock/landlock/syscall"
)

// Landlock forbids opening and executing any file, and tracing other processes. From Linux 6.7 it
// also forbids TCP connections, and from 6.12 signals to other processes.
func Landlock() error {
	// In best-effort mode, the library would report success on a kernel without Landlock.
	if _, err := landlocksys.LandlockGetABIVersion(); err != nil {
		return fmt.Errorf("%w (it needs Linux 5.13 with landlock in the lsm boot parameter, and a container must allow it)", err)
	}
	err := landlock.V11.BestEffort().Restrict()
	if errors.Is(err, syscall.ENOTSUP) { // Before ABI 8, each thread makes the call, which purego's threads cannot do.
		return errors.New("this kernel cannot apply it to a binary that was built with -tags webgpu; build with a C compiler instead")
	}
	return err
}
