//go:build unix

package reload

import (
	"io/fs"
	"os"
	"syscall"
)

// copyOwner gives f the owner and the group of old, without which the orchestrator may not be able to read it.
func copyOwner(f *os.File, old fs.FileInfo) error {
	s, ok := old.Sys().(*syscall.Stat_t)
	if !ok {
		return nil
	}
	return f.Chown(int(s.Uid), int(s.Gid))
}
