package settlement

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// burst is the CPU time that a pacer allows without a pause. maxDebt caps the excess CPU time that
// it makes up for with later pauses.
const (
	burst   = 2 * time.Millisecond
	maxDebt = 2 * time.Second
)

// pacer limits work to a share of the CPUs. After working, a goroutine sleeps until the CPU time
// used is within that share of the elapsed time.
type pacer struct {
	now   func() time.Time
	spent func() time.Duration // CPU time used so far by the calling thread

	mu     sync.Mutex // guards the fields below
	cores  float64    // number of CPUs that may be kept busy
	debt   time.Duration
	at     time.Time
	worked time.Duration // total CPU time counted
}

// newPacer returns a pacer that measures work with spent. If spent is nil, as on systems without
// per-thread CPU time, it uses elapsed time.
func newPacer(cores float64, now func() time.Time, spent func() time.Duration) *pacer {
	if spent == nil {
		begin := now()
		spent = func() time.Duration { return now().Sub(begin) }
	}
	return &pacer{cores: cores, now: now, spent: spent, at: now()}
}

func (p *pacer) setCores(cores float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.repay()
	p.cores = cores
}

// startWork starts measuring the calling goroutine's CPU time. The same goroutine MUST call the
// returned function when the work is finished.
func (p *pacer) startWork() (end func()) {
	runtime.LockOSThread()
	from := p.spent()
	return func() {
		d := p.spent() - from
		runtime.UnlockOSThread()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.repay()
		p.worked += d
		p.debt = min(p.debt+d, maxDebt)
	}
}

// repay reduces p.debt, the CPU time used beyond the permitted share, by the share of the time that
// has elapsed since the last call. p.mu must be held.
func (p *pacer) repay() {
	now := p.now()
	p.debt = max(0, p.debt-time.Duration(float64(max(0, now.Sub(p.at)))*p.cores))
	p.at = now
}

// delay returns how long to sleep before more work is allowed.
func (p *pacer) delay() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.repay()
	if p.debt <= burst {
		return 0
	}
	return time.Duration(float64(p.debt-burst) / p.cores)
}

// throttle sleeps until more work is allowed or ctx is done.
func (p *pacer) throttle(ctx context.Context) {
	for d := p.delay(); d > 0; d = p.delay() {
		if ctxtime.Sleep(ctx, d) != nil {
			return
		}
	}
}

func (p *pacer) total() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.worked
}
