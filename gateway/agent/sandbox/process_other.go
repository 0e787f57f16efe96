//go:build !linux

package sandbox

import (
	"io"
	"os"
	"os/exec"
)

// Other systems have no parent-death signal and no portable resource limits. There the parent's
// timeouts are the only protection, and the child exits when its input is closed.

func tieToParent(*exec.Cmd) {}

func confine(childConfig) error { return nil }

func requestWriter(pipe *os.File) io.Writer { return pipe }

func watchCPU() {}

func limitCPU(uint64) error { return nil }
