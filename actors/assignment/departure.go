package assignment

import (
	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Volunteers leave at times that have nothing to do with their tasks, so a departure uses no attempt.
// A task that crashes its workers differs in two ways: it ends sessions that had lasted much longer than
// the task, and it ends them all at about the same point of the task. Chance produces either now and
// then, so only an unbroken series of such departures is blamed on the job.

const (
	// A departure is sudden if the session had lasted suddenFactor times as long as the task.
	suddenFactor = 20
	// Departures are alike if their times, plus jitterMs, differ by at most alikeFactor.
	alikeFactor = 2
	jitterMs    = 50
	// excusedSeries is the length of a series after which each departure uses an attempt. A queued
	// task is excused for longer, because the cause is more probably the task ahead of it.
	excusedSeries       = 5
	excusedQueuedSeries = 15

	// maxInterruptions is the number of workers that may leave while they run the task. A task that
	// takes twice the mean of exponential connection times reaches it in one slot of 1,400.
	maxInterruptions = 50
	// maxDepartures includes those during which the task was queued. It limits the slot's stream.
	maxDepartures = 1000
)

// departures summarises the workers that have left while they held a slot.
type departures struct {
	total         uint32
	interruptions uint32 // those that had started the task
	latest        bool   // the last revoked attempt ended with one

	series uint32 // the latest unannounced departures that are all sudden or alike
	// These are the extreme times in the series, with jitterMs and without the sudden ones; 0 if there are none.
	shortestMs, longestMs uint64
}

// add returns the summary with one more departure.
func (d departures) add(reason eventv1.StripReason, x *eventv1.Departure) departures {
	d.total++
	if x.Started {
		d.interruptions++
	}
	if reason == eventv1.StripReason_STRIP_REASON_DRAINED {
		return d // A worker that hands its tasks back has not crashed.
	}
	d.series++
	sudden := uint64(x.ElapsedMs)*suddenFactor < uint64(x.ConnectedMs)
	if sudden {
		return d
	}
	ms := uint64(x.ElapsedMs) + jitterMs
	if d.longestMs == 0 {
		d.shortestMs = ms
	}
	d.shortestMs = min(d.shortestMs, ms)
	d.longestMs = max(d.longestMs, ms)
	alike := d.longestMs <= alikeFactor*d.shortestMs
	if !alike { // This departure begins a new series.
		d.series = 1
		d.shortestMs = ms
		d.longestMs = ms
	}
	return d
}

// OrdinaryDeparture reports whether the slot waits because its worker has left, and departures have taken it at most
// halfway to using attempts or failing.
func (s *State) OrdinaryDeparture() bool {
	d := s.departures
	farFromCounting := 2*d.series <= excusedSeries+1
	farFromFailing := 2*d.interruptions < maxInterruptions && 2*d.total < maxDepartures
	return s.Phase == Waiting && d.latest && farFromCounting && farFromFailing
}

// depart ends the current attempt because its worker has left.
func (s State) depart(c *eventv1.StripSlot) (actors.Decision, error) {
	dropped := c.Reason == eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED
	if !dropped && c.Reason != eventv1.StripReason_STRIP_REASON_DRAINED {
		return actors.Decision{}, malformed("strip reason %v is not a departure", c.Reason)
	}
	d := s.departures.add(c.Reason, c.Departure)
	excused := uint32(excusedQueuedSeries)
	if c.Departure.Started {
		excused = excusedSeries
	}
	counts := dropped && d.series > excused
	stripped := &eventv1.AssignmentStripped{
		Attempt:   s.Attempt,
		Reason:    c.Reason,
		Counts:    counts,
		Detail:    c.Detail,
		Departure: c.Departure,
	}
	failed := &eventv1.AssignmentDeadLettered{Attempts: s.Attempt}
	switch {
	case counts && s.Counted+1 >= s.MaxAttempts:
		failed.Reason = eventv1.SlotFailure_SLOT_FAILURE_WORKERS_CRASHED
	case d.interruptions >= maxInterruptions || d.total >= maxDepartures:
		failed.Reason = eventv1.SlotFailure_SLOT_FAILURE_WORKERS_LEFT
	default:
		return decideFact(stripped), nil
	}
	return actors.Decision{Facts: []events.Fact{stripped, failed}}, nil
}
