package ctxtime

import (
	"math/rand/v2"
	"time"
)

// This file computes the pauses between the attempts of an operation. Its functions have no state, because
// callers also use their count of failures for other decisions.

// Backoff returns first, doubled n times, but at most limit. It does not overflow. No argument may be negative.
func Backoff(first, limit time.Duration, n int) time.Duration {
	if first > limit>>n {
		return limit
	}
	return first << n
}

// Jitter returns a random duration from half of d to d, so that callers that failed together do not retry together.
func Jitter(d time.Duration) time.Duration {
	return d - rand.N(d/2+1)
}
