package host

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// gate is what the host knows of its log: whether it is there. While it is away, commands of those who wait for an
// answer are refused at once; all others are kept where they are and go on when it is back, so that nobody has to
// remember what was under way. An outage begins with the first call that finds the log unavailable, and ends when the
// log tells its head.
//
// When this process itself stood still, that is forgiven like an outage: what workers said meanwhile is still to be read.
type health struct {
	host    *Host
	closing chan struct{} // closed when the host begins to close
	down    atomic.Bool   // there is an outage: a look without mu

	mu          sync.Mutex
	recovered   chan struct{} // not nil during an outage; closed at its end
	closed      bool
	outageStart time.Time // of the last outage
	// What fell due between these two is put off until the second: it was not the workers' doing.
	graceStart, graceEnd time.Time
	outages              int64

	detector               pauseDetector // zero: nobody watches
	pauses                 int64         // of this process itself
	resumedAt              time.Time     // when the last one ended
	timingsUnreliableUntil time.Time     // until when many a run time on record has a pause in it
}

// Pauses of those who wait for the log.
const (
	minProbe     = 20 * time.Millisecond
	maxProbe     = time.Second
	probeTimeout = 5 * time.Second
	minGrace     = time.Second // behind the shortest outage
)

func newHealth(h *Host) *health { return &health{host: h, closing: make(chan struct{})} }

// watch notices when this process stands still, until the host is closed.
func (hl *health) watchForPauses() {
	hl.setDetector(pauseDetector{time.Now(), hl.host.wall()})
	defer hl.setDetector(pauseDetector{})
	tick := time.NewTicker(tickInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			hl.checkForPause()
		case <-hl.host.ctx.Done():
			return
		}
	}
}

func (hl *health) setDetector(p pauseDetector) {
	hl.mu.Lock()
	defer hl.mu.Unlock()
	hl.detector = p
}

// look finds out whether this process stood still just now. Who is about to blame somebody for being late looks first: he
// may be the first to run again.
func (hl *health) checkForPause() time.Time {
	hl.mu.Lock()
	defer hl.mu.Unlock()
	now, last := time.Now(), hl.detector.monotonic
	if last.IsZero() {
		return now
	}
	paused := hl.detector.tick(now, hl.host.wall())
	if paused == 0 {
		return now
	}
	hl.pauses++
	hl.resumedAt, hl.timingsUnreliableUntil = now, now.Add(paused)
	hl.grantGrace(last, now, paused)
	hl.host.cfg.Logger.Warn("this process stood still, or its clock was set forward; deadlines are put off", "for_ms", paused.Milliseconds())
	return now
}

// forgive puts off what falls due from since on. The time granted is as long as the trouble took, within bounds. The
// caller holds mu.
func (hl *health) grantGrace(since, now time.Time, took time.Duration) {
	if !now.Before(hl.graceEnd) { // else the one before is not over yet
		hl.graceStart = since
	}
	if until := now.Add(min(max(took, minGrace), hl.host.cfg.ReconnectGrace)); until.After(hl.graceEnd) {
		hl.graceEnd = until
	}
}

// unavailable reports whether an error leaves open what became of a call.
func unavailable(err error) bool {
	return errors.Is(err, events.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded)
}

// errAway is what those hear who come during an outage.
var errOutage = fmt.Errorf("%w: waiting for it to come back", events.ErrUnavailable)

// lost begins an outage, unless there is one.
func (hl *health) beginOutage(cause error) {
	hl.mu.Lock()
	defer hl.mu.Unlock()
	if hl.recovered != nil || hl.closed {
		return
	}
	hl.recovered, hl.outageStart = make(chan struct{}), time.Now()
	hl.outages++
	hl.down.Store(true)
	hl.host.wg.Go(func() { hl.probe(cause) })
}

// probe waits for the log to come back.
func (hl *health) probe(cause error) {
	logged := false
	for pause := minProbe; hl.host.ctx.Err() == nil; pause = min(2*pause, maxProbe) {
		ctx, cancel := context.WithTimeout(hl.host.ctx, probeTimeout)
		_, err := hl.host.cfg.Log.Head(ctx)
		cancel()
		if err == nil {
			hl.endOutage(logged)
			return
		}
		if !logged { // a call that failed by itself is not worth a line
			logged = true
			hl.host.cfg.Logger.Warn("log is away; work waits for it", "error", cause)
		}
		select {
		case <-time.After(pause):
		case <-hl.host.ctx.Done():
		}
	}
}

func (hl *health) endOutage(logged bool) {
	hl.mu.Lock()
	defer hl.mu.Unlock()
	now := time.Now()
	took := now.Sub(hl.outageStart)
	hl.grantGrace(hl.outageStart, now, took)
	if logged {
		hl.host.cfg.Logger.Info("log is back", "after_ms", took.Milliseconds())
	}
	hl.down.Store(false)
	close(hl.recovered)
	hl.recovered = nil
}

// away reports whether there is an outage.
func (hl *health) inOutage() bool { return hl.down.Load() }

// wait returns when there is no outage. Who comes again waits longer. It reports false when the host closes.
func (hl *health) awaitLog(try int) bool {
	if try > 0 {
		d := min(minProbe<<min(try, 10), maxProbe)
		select {
		case <-time.After(d/2 + rand.N(d/2+1)):
		case <-hl.closing:
			return false
		}
	}
	hl.mu.Lock()
	back := hl.recovered
	hl.mu.Unlock()
	if back != nil {
		select {
		case <-back:
		case <-hl.closing:
		}
	}
	select {
	case <-hl.closing:
		return false
	default:
		return true
	}
}

// postponed returns when a deadline may be fired that fell into the last outage or its grace, or is to be looked at
// again while there is one; nothing otherwise.
func (hl *health) postponed(due time.Time) (time.Time, bool) {
	now := hl.checkForPause()
	if hl.inOutage() {
		return now.Add(maxProbe), true
	}
	hl.mu.Lock()
	defer hl.mu.Unlock()
	if now.Before(hl.graceEnd) && !due.Before(hl.graceStart) {
		return hl.graceEnd, true
	}
	return time.Time{}, false
}

// graceUntil is the end of the time after the last outage in which nothing is taken from workers.
func (hl *health) graceUntil() time.Time {
	hl.checkForPause()
	hl.mu.Lock()
	defer hl.mu.Unlock()
	return hl.graceEnd
}

// isBlurred reports whether run times say little about workers: a pause of this process is in them.
func (hl *health) timingsUnreliable() bool {
	now := hl.checkForPause()
	hl.mu.Lock()
	defer hl.mu.Unlock()
	return now.Before(hl.timingsUnreliableUntil)
}

// close lets go of everybody who waits. When the log is away it reports so: there is nothing to finish then.
func (hl *health) close() (inOutage bool) {
	hl.mu.Lock()
	defer hl.mu.Unlock()
	if !hl.closed {
		hl.closed = true
		close(hl.closing)
	}
	return hl.recovered != nil
}

// awaySince is when the outage began, if there is one.
func (hl *health) outageSince() (time.Time, bool) {
	hl.mu.Lock()
	defer hl.mu.Unlock()
	return hl.outageStart, hl.recovered != nil
}

// count counts outages of the log and standstills of this process.
func (hl *health) count() (outages, pauses int64) {
	hl.mu.Lock()
	defer hl.mu.Unlock()
	return hl.outages, hl.pauses
}

// Paused tells when this process last went on after it had stood still, and until when nobody is blamed for what he
// missed by that, or by an outage of the log. Zero: never.
func (h *Host) Paused() (woke, forgiven time.Time) {
	now := h.health.checkForPause()
	h.health.mu.Lock()
	defer h.health.mu.Unlock()
	if h.health.recovered != nil {
		return h.health.resumedAt, now.Add(maxProbe)
	}
	return h.health.resumedAt, h.health.graceEnd
}
