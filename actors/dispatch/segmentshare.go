package dispatch

import (
	"slices"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// This file limits the segments that a network receives while workers come and go. It is stricter than
// preferences.book, because colluders spoil chunks with the third power of their share: it allows no slack, and a new
// key does not reset it.

const (
	// maxBookedAhead limits a network's debt, as a multiple of booking.aheadUs. An overbooked network still continues its
	// chunks, perhaps for days.
	maxBookedAhead = 16
	// dropOutSegments is booked when a worker hands a segment back or leaves with it, which would otherwise free its
	// network's share for further draws.
	dropOutSegments = 3
	// lastingSegments is the age of the median worker, in segments, from which departures are rare.
	lastingSegments = 16
)

// A booking is the time that some weight needs for the tasks that it has received.
type booking struct {
	bookedUs int64 // when it would have computed them
	aheadUs  int64 // how far bookedUs may be in the future
}

func (b booking) overbooked(nowUs int64) bool { return b.bookedUs-b.aheadUs > nowUs }

// A segmentBooking is the booking of a network.
type segmentBooking struct {
	booking
	power int64 // the network's weight when it last had an available worker
}

func newStays() *stays {
	segments, _ := simplelru.NewLRU[identity, segmentBooking](maxDebtors, nil) // fails only for a size below 1
	return &stays{segments: segments}
}

// bookSegments adds n segments of a job to the booking of a worker's network. The worker may have paused or left.
func (pr *preferences) bookSegments(j *job, w *worker, n int64) {
	if pr.stays.inUse&traitWithinShare == 0 || !pr.index.usesWeights() || w.cap.independent {
		return
	}
	b, _ := pr.stays.segments.Peek(w.networkID())
	if w.peers != nil {
		b.power = 0
		for _, c := range w.peers.network.groups {
			b.power += c.tally.power
		}
	}
	if b.power == 0 {
		return
	}
	nowUs := pr.clock.nowUs + pr.stays.forgivenUs
	lengthUs := 1000 * int64(pr.watch.lengthMs(j.terms))
	if b.bookedUs <= nowUs {
		b.booking = booking{bookedUs: nowUs}
	}
	b.aheadUs = max(b.aheadUs, lengthUs*int64(max(pr.fleet.medianCredits, 2)))
	b.bookedUs = min(b.bookedUs+n*lengthUs*unit/b.power, nowUs+maxBookedAhead*b.aheadUs)
	pr.stays.segments.Add(w.networkID(), b)
}

// bookDropOut books a segment that a worker has given up. A departure counts only in a fleet where it is rare. In any
// other, it would mostly count against honest networks, and raise the share of colluders who stay.
func (pr *preferences) bookDropOut(j *job, w *worker) {
	lastingUs := 1000 * lastingSegments * float64(pr.watch.lengthMs(j.terms))
	if w.peers != nil || pr.stays.ages.oldest(0.5) >= bandOf(lastingUs) {
		pr.bookSegments(j, w, dropOutSegments)
	}
}

func (s *stays) hasTooManySegments(w *worker, nowUs int64) bool {
	if s.segments.Len() == 0 {
		return false
	}
	b, _ := s.segments.Peek(w.networkID())
	return b.overbooked(nowUs + s.forgivenUs)
}

// forgiveSegments advances the clock of all bookings until at most a third of the networks have too many segments. Lost
// tasks and a high estimate of the length affect all networks, and must neither idle the fleet nor lift the limit.
func (s *stays) forgiveSegments(networks []*network, nowUs int64) {
	if s.segments.Len() == 0 || len(networks) == 0 {
		return
	}
	excessUs := make([]int64, len(networks))
	for i, n := range networks {
		b, _ := s.segments.Peek(n.id)
		excessUs[i] = b.bookedUs - b.aheadUs - nowUs
	}
	slices.Sort(excessUs)
	s.forgivenUs = max(s.forgivenUs, excessUs[twoThirds(len(networks))-1])
}
