package socket

import "time"

var epoch = time.Now().Add(-1)

// Clock returns the monotonic time in nanoseconds, in a form that can be stored atomically. It is
// unaffected by changes to the wall clock and is never 0.
func Clock() int64 { return int64(time.Since(epoch)) }
