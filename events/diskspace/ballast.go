package diskspace

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
)

const (
	ballastFile = "disk-reserve"
	// A disk gets its ballast when it has less than this many reserves left. A data directory on a roomy disk thus
	// stays as small as its content.
	ballastFrom = 8
)

// A ballast manages the file that keeps a part of the reserve from other programs.
type ballast struct {
	log         *slog.Logger
	unsupported bool // whether the file system cannot allocate space
}

// adjust creates or removes the file if the disk's state calls for it, and reports whether it has.
func (b *ballast) adjust(d Disk) (changed bool) {
	name := filepath.Join(d.Dir, ballastFile)
	switch {
	case d.Ballast > 0 && (d.Free < d.Reserve/4 || d.Ballast != d.Reserve/2):
		if os.Remove(name) != nil { // The next measurement tries again.
			return false
		}
		b.log.Warn("released the disk space that was reserved", "file", name, "bytes", d.Ballast)
		return true
	case d.Ballast == 0 && !b.unsupported && d.Free >= d.Reserve && d.Free < ballastFrom*d.Reserve:
		err := allocate(name, d.Reserve/2)
		b.unsupported = errors.Is(err, errors.ErrUnsupported)
		return err == nil
	}
	return false
}
