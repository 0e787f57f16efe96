//go:build !unix

package ledgerverify

import "time"

// cpuTime is not known here.
func cpuTime() time.Duration { return 0 }
