//go:build !linux && !windows

package sandbox

import (
	"os"
	"os/exec"
	"runtime"
)

// Other systems have no parent-death signal and no portable resource limits. There the parent's
// timeouts are the only protection, and the child exits when its input is closed.

func prepare(*exec.Cmd, Config) {}

func adopt(*os.Process, Config) (release func(), err error) { return func() {}, nil }

func restrict(childConfig) (Confinement, error) {
	return Confinement{Missing: "on " + runtime.GOOS + ", memory and access to files and the network are not restricted"}, nil
}
