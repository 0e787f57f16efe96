package gateway

import (
	"slices"
	"time"
)

const (
	// recallGrace is how long after its recall a task's result may still begin to arrive. The worker
	// may have queued it behind other data before it received the cancellation.
	recallGrace = time.Minute
	// maxRecentRecalls limits the recalls that a session remembers. It is the default of MaxCredits.
	maxRecentRecalls = 2048
)

// recentRecalls holds the tasks that were recalled within recallGrace, oldest first. The session's work.mu
// guards it.
type recentRecalls []recentRecall

type recentRecall struct {
	token     uint64
	maxOutput uint64 // in bytes
	at        time.Time
}

func (r *recentRecalls) add(token, maxOutput uint64, now time.Time) {
	for len(*r) > 0 && (len(*r) >= maxRecentRecalls || now.Sub((*r)[0].at) > recallGrace) {
		*r = (*r)[1:]
	}
	*r = append(*r, recentRecall{token: token, maxOutput: maxOutput, at: now})
}

// take forgets a recall, and reports whether a result of the given size may have crossed it.
func (r *recentRecalls) take(token, size uint64, now time.Time) bool {
	i := slices.IndexFunc(*r, func(x recentRecall) bool { return x.token == token })
	if i < 0 {
		return false
	}
	x := (*r)[i]
	*r = slices.Delete(*r, i, i+1)
	return size <= x.maxOutput && now.Sub(x.at) <= recallGrace
}
