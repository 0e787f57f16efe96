//go:build !linux

package settlement

import "time"

// threadTime is nil on this platform, so the pacer counts elapsed time as CPU time.
var threadTime func() time.Duration
