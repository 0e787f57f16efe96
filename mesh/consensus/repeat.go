package consensus

import "sync/atomic"

// maxRepeatTicks is the longest time between two repeats. The repair of a link takes three repeats, so
// this also bounds the time that validators need to resume after an outage.
const maxRepeatTicks = ticksPerHeartbeat / 2

// repeatSchedule decides at which ticks a ballot repeats what its peers may have missed.
//
// A ballot that takes long has either no quorum, or peers that are too busy to keep up. In the second
// case, repeats queue in front of the votes, which then miss the timeouts of one round after another.
// The interval therefore grows by one tick for each heartbeat that the ballot has been busy.
type repeatSchedule struct {
	busy atomic.Int64 // ticks at which there was something to repeat; CometBFT's goroutines read it
	next int64        // the value of busy at the next repeat
}

// tick counts a tick at which there is something to repeat, and reports whether to do so now.
func (r *repeatSchedule) tick() bool {
	busy := r.busy.Add(1)
	if busy < r.next {
		return false
	}
	r.next = busy + r.interval()
	return true
}

// interval returns the current time between two repeats, in ticks.
func (r *repeatSchedule) interval() int64 {
	return min(1+r.busy.Load()/ticksPerHeartbeat, maxRepeatTicks)
}
