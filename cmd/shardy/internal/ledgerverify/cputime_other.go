//go:build !unix

package ledgerverify

import "time"

// cpuTime returns 0, because CPU time is not measured on this platform.
func cpuTime() time.Duration { return 0 }
