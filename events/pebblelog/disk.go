package pebblelog

import (
	"fmt"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// DiskSpace returns the bytes that this user can still write to the file system of a directory, and its size.
func DiskSpace(dir string) (free, size uint64, err error) {
	usage, err := vfs.Default.GetDiskUsage(dir)
	return usage.AvailBytes, usage.TotalBytes, err
}

const (
	// An erasure needs space for a copy of a segment, so a small disk gets segments of a segmentsPerDisk-th of its size.
	segmentsPerDisk = 32
	// copyMargin is the space in bytes that such a copy leaves for concurrent appends, which would otherwise fail the log.
	copyMargin = 512 << 10
	// preallocateFrom is the free space in bytes below which Pebble may not allocate megabytes ahead of its writes.
	preallocateFrom = 256 << 20
)

// segmentLimit returns the size after which a new segment is started.
func (l *Log) segmentLimit() uint32 {
	limit := uint64(l.opts.segmentBytes)
	if usage, err := l.opts.fs.GetDiskUsage(l.dir); err == nil && usage.TotalBytes > 0 {
		limit = min(limit, usage.TotalBytes/segmentsPerDisk)
	}
	return uint32(limit)
}

// lacksSpace reports whether the disk of the named file is known to have fewer free bytes than given.
func lacksSpace(fs vfs.FS, name string, bytes uint64) bool {
	usage, err := fs.GetDiskUsage(filepath.Dir(name))
	return err == nil && usage.TotalBytes > 0 && usage.AvailBytes < bytes
}

// checkSpaceForCopy returns an error unless the named segment, which ends at end, can be copied without the holes.
//
// A copy that fills the disk would make a concurrent append fail, and with it the log.
func checkSpaceForCopy(fs vfs.FS, name string, end address, holes []extent) error {
	needed := uint64(end.offset) + copyMargin
	for _, hole := range holes {
		needed -= uint64(hole.size - min(hole.size, 2*pageSize)) // The pages at both ends may stay.
	}
	if lacksSpace(fs, name, needed) {
		return fmt.Errorf("replacing the segment needs %d free bytes; free some space on its disk", needed)
	}
	return nil
}
