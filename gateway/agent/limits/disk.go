package limits

import (
	"math"

	"github.com/shirou/gopsutil/v4/disk"
)

// A disk keeps reservedBytes free for its owner, or one part in reservedDivisor if that is less.
const (
	reservedBytes   = 1 << 30
	reservedDivisor = 16
)

// SpareDisk returns the bytes that can be written to a directory without harm. A disk that cannot be measured sets no limit.
func SpareDisk(dir string) int64 {
	usage, err := disk.Usage(dir)
	if err != nil || usage.Total == 0 {
		return math.MaxInt64
	}
	return int64(min(usage.Free, math.MaxInt64)) - int64(min(reservedBytes, usage.Total/reservedDivisor))
}
