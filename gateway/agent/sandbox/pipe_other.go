//go:build !linux

package sandbox

import (
	"io"
	"os"
)

func requestWriter(pipe *os.File) io.Writer { return pipe }
