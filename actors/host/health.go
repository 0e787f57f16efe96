package host

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// health tracks outages of the log and pauses of this process.
//
// An outage begins when a call finds the log unavailable, and ends when a probe of the log's head
// succeeds. During an outage, requests from external callers are refused. All others wait where
// they are and continue afterwards, so no sender has to remember them.
//
// A pause is treated like an outage when deadlines expire, because the messages that workers sent
// during the pause have not been read yet.
type health struct {
	host *Host
	// Deadlines restored from the log do not expire before startGrace. It is nil if no job was restored.
	startGrace atomic.Pointer[time.Time]
	closing    chan struct{} // closed, under mu, when the host begins to close
	down       atomic.Bool   // an outage is in progress; readable without mu

	mu          sync.Mutex
	recovered   chan struct{} // non-nil during an outage, and closed at its end
	outageStart time.Time     // the start of the latest outage
	// A deadline that expires between graceStart and graceEnd is postponed to graceEnd, because the
	// worker is not at fault.
	graceStart, graceEnd time.Time
	outages              int64

	detector               pauseDetector // zero unless watchForPauses is running
	pauses                 int64         // the number of pauses of this process
	resumedAt              time.Time     // the end of the latest pause
	timingsUnreliableUntil time.Time     // run times that are measured before this may include a pause
}

// These are the bounds of the backoff between probes of the log and between retries, the timeout of
// one probe, and the minimum grace period. maxProbe is short because it delays the first verdict
// after an election in the log's cluster.
const (
	minProbe     = 20 * time.Millisecond
	maxProbe     = 250 * time.Millisecond
	maxRetry     = time.Second
	probeTimeout = 5 * time.Second
	minGrace     = time.Second // the grace period after the shortest outage
)

func newHealth(h *Host) *health { return &health{host: h, closing: make(chan struct{})} }

// watchForPauses ticks the pause detector until the host is closed.
func (hl *health) watchForPauses() {
	hl.setDetector(pauseDetector{monotonic: time.Now(), wall: hl.host.wall()})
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

// checkForPause detects a pause that has just ended, and returns the current time. Call it before
// acting on a timeout: after a pause, the timer may run before watchForPauses does.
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
	hl.host.cfg.Logger.Warn("this process was paused or its clock was set forward; postponing deadlines",
		"for_ms", paused.Milliseconds())
	return now
}

// grantGrace postpones the deadlines that expire after since. The grace period lasts as long as the
// outage or pause took, but at least minGrace and at most Config.ReconnectGrace. The caller holds
// mu.
func (hl *health) grantGrace(since, now time.Time, took time.Duration) {
	if !now.Before(hl.graceEnd) { // Otherwise the previous grace period is extended.
		hl.graceStart = since
	}
	if until := now.Add(min(max(took, minGrace), hl.host.cfg.ReconnectGrace)); until.After(hl.graceEnd) {
		hl.graceEnd = until
	}
}

// unavailable reports whether an error leaves the outcome of a call unknown.
func unavailable(err error) bool {
	return errors.Is(err, events.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded)
}

// errOutage is returned to external callers during an outage.
var errOutage = fmt.Errorf("%w: waiting for it to recover", events.ErrUnavailable)

// beginOutage starts an outage and its probe, unless one is in progress.
func (hl *health) beginOutage(cause error) {
	hl.mu.Lock()
	defer hl.mu.Unlock()
	if hl.recovered != nil || hl.isClosing() {
		return
	}
	hl.recovered = make(chan struct{})
	hl.outageStart = time.Now()
	hl.outages++
	hl.down.Store(true)
	hl.host.wg.Go(func() { hl.probe(cause) })
}

// probe polls the log until it responds, and then ends the outage.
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
		if !logged { // A single failed call is not logged if the first probe succeeds.
			logged = true
			hl.host.cfg.Logger.Warn("event log is unavailable; work is suspended until it recovers", "error", cause)
		}
		_ = ctxtime.Sleep(hl.host.ctx, pause) // The loop condition checks the context.
	}
}

func (hl *health) endOutage(logged bool) {
	hl.mu.Lock()
	defer hl.mu.Unlock()
	now := time.Now()
	took := now.Sub(hl.outageStart)
	hl.grantGrace(hl.outageStart, now, took)
	if logged {
		hl.host.cfg.Logger.Info("event log is available again", "after_ms", took.Milliseconds())
	}
	hl.down.Store(false)
	close(hl.recovered)
	hl.recovered = nil
}

// inOutage reports whether an outage is in progress.
func (hl *health) inOutage() bool { return hl.down.Load() }

// awaitLog returns true when no outage is in progress, or false when the host closes. If try is
// positive, it first sleeps with exponential backoff.
func (hl *health) awaitLog(try int) bool {
	if try > 0 {
		d := ctxtime.Backoff(minProbe, maxRetry, try)
		select {
		case <-time.After(ctxtime.Jitter(d)):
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

// postponed reports whether a deadline that expired at due must not fire yet, and returns its new
// time. During an outage of the log, that is a short time from now, when postponed is called again.
// After an outage or pause it is the end of the grace period.
func (hl *health) postponed(due time.Time) (time.Time, bool) {
	now := hl.checkForPause()
	if hl.inOutage() {
		return now.Add(maxRetry), true
	}
	hl.mu.Lock()
	defer hl.mu.Unlock()
	if now.Before(hl.graceEnd) && !due.Before(hl.graceStart) {
		return hl.graceEnd, true
	}
	return time.Time{}, false
}

// graceUntil returns the end of the grace period after the latest outage or pause, during which no
// attempt is taken from a worker.
func (hl *health) graceUntil() time.Time {
	hl.checkForPause()
	hl.mu.Lock()
	defer hl.mu.Unlock()
	return hl.graceEnd
}

// timingsUnreliable reports whether run times may include a pause of this process, and so must not
// be used to rate workers.
func (hl *health) timingsUnreliable() bool {
	now := hl.checkForPause()
	hl.mu.Lock()
	defer hl.mu.Unlock()
	return now.Before(hl.timingsUnreliableUntil)
}

// close makes all calls of awaitLog return false. It reports whether an outage is in progress, in
// which case pending appends cannot be finished.
func (hl *health) close() (inOutage bool) {
	hl.mu.Lock()
	defer hl.mu.Unlock()
	if !hl.isClosing() {
		close(hl.closing)
	}
	return hl.recovered != nil
}

// isClosing reports whether the host has begun to close.
func (hl *health) isClosing() bool {
	select {
	case <-hl.closing:
		return true
	default:
		return false
	}
}

// outageSince returns the start of the current outage, and whether there is one.
func (hl *health) outageSince() (time.Time, bool) {
	hl.mu.Lock()
	defer hl.mu.Unlock()
	return hl.outageStart, hl.recovered != nil
}

// count returns the number of outages of the log and of pauses of this process.
func (hl *health) count() (outages, pauses int64) {
	hl.mu.Lock()
	defer hl.mu.Unlock()
	return hl.outages, hl.pauses
}

// Paused returns when this process last resumed after a pause, and the time until which workers are
// not blamed for delays that a pause or an outage of the log has caused. A zero time means that
// there was none.
func (h *Host) Paused() (woke, forgiven time.Time) {
	now := h.health.checkForPause()
	h.health.mu.Lock()
	defer h.health.mu.Unlock()
	if h.health.recovered != nil {
		return h.health.resumedAt, now.Add(maxRetry)
	}
	return h.health.resumedAt, h.health.graceEnd
}

// startGraceEnd returns the end of the reconnect grace period, during which no attempt is taken
// from a worker. It returns the zero time if no job was restored.
func (hl *health) startGraceEnd() time.Time {
	if until := hl.startGrace.Load(); until != nil {
		return *until
	}
	return time.Time{}
}

// beginReconnectGrace starts the time that workers have to reconnect after open jobs were restored.
func (hl *health) beginReconnectGrace() {
	until := time.Now().Add(hl.host.cfg.ReconnectGrace)
	hl.startGrace.Store(&until)
}
