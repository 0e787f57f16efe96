package pebblelog

import "github.com/cockroachdb/pebble/v2/vfs"

// DiskSpace returns the bytes that this user can still write to the file system of a directory, and its size.
func DiskSpace(dir string) (free, size uint64, err error) {
	usage, err := vfs.Default.GetDiskUsage(dir)
	return usage.AvailBytes, usage.TotalBytes, err
}
