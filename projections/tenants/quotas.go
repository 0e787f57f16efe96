package tenants

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/projections"
)

// ErrBehind is returned while the usage is still being read from the log, as after the loss of its checkpoint.
var ErrBehind = errors.New("the usage of the tenants is still being read from the event log; try again in a minute")

// catchUpTimeout is how long a request waits for the usage to reach the end of the log.
const catchUpTimeout = 20 * time.Second

// Log is the part of the event log that Quotas reads.
type Log interface {
	projections.StreamReader
	Head(ctx context.Context) (events.Position, error)
}

// Runner keeps the Usage up to date. A *projections.Runner implements it.
type Runner interface {
	WaitFor(ctx context.Context, name string, pos events.Position) error
}

// Storage knows which content a tenant holds. Each answer MUST reflect everything that was in the log when it was
// asked for.
type Storage interface {
	// StoredBytes returns the total size of the distinct content that a tenant holds.
	StoredBytes(ctx context.Context, tenant string) (uint64, error)
	// AllStoredBytes returns the stored bytes of each tenant that has any. The map is not nil, and belongs to the caller.
	AllStoredBytes(ctx context.Context) (map[string]uint64, error)
	// Holds reports for each blob whether the tenant holds it.
	Holds(ctx context.Context, tenant string, sums [][32]byte) ([]bool, error)
}

// Quotas enforces the quotas of tenants. It is safe for concurrent use. A tenant without quotas costs only the lookup
// of its settings.
//
// Each check sees everything that was in the log when its request began, and everything that this process has admitted.
// It does not see the requests that other members of a cluster are handling at the same moment.
type Quotas struct {
	Settings *Directory
	Usage    *Usage
	Log      Log
	Runner   Runner
	Storage  Storage
	// DiskFull, if it is not nil, returns an error while no tenant may upload content or start work.
	DiskFull func() error

	mu        sync.Mutex // guards the fields below, and those of each quotaState
	states    map[string]*quotaState
	refusals  map[string]uint64
	suspended int
}

// A quotaState holds the state of this process for a tenant that has a quota.
type quotaState struct {
	turn          chan struct{} // a lock that pipelines hold, in the order of their arrival, while they wait for open jobs
	reservedBytes *reservations // by hash
	stored        uint64        // the latest measurement
	measurements  uint64        // the number of measurements that have begun
	storedBy      uint64        // the number of the one that stored is from
}

// Suspended returns the number of tenants that Govern has suspended and that have open jobs.
func (q *Quotas) Suspended() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.suspended
}

// Refusals returns the numbers of refusals, by tenant, since the process started.
func (q *Quotas) Refusals() map[string]uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return maps.Clone(q.refusals)
}

func (q *Quotas) countRefusal(e *QuotaError) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.refusals == nil {
		q.refusals = map[string]uint64{}
	}
	q.refusals[e.Tenant]++
}

func (q *Quotas) stateOf(name string) *quotaState {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.states == nil {
		q.states = map[string]*quotaState{}
	}
	if q.states[name] == nil {
		q.states[name] = &quotaState{turn: make(chan struct{}, 1), reservedBytes: newReservations()}
	}
	return q.states[name]
}

// CatchUp returns when the Usage has applied everything that is in the log now.
func (q *Quotas) CatchUp(ctx context.Context) error {
	head, err := q.Log.Head(ctx)
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if err = q.Runner.WaitFor(limited, q.Usage.Name(), head); err != nil && limited.Err() != nil && ctx.Err() == nil {
		return ErrBehind
	}
	return err
}

// measureJobs brings a tenant's open jobs and fuel up to date.
func (q *Quotas) measureJobs(ctx context.Context, name string) error {
	u := q.Usage
	u.mu.Lock()
	if u.reservedJobs[name] == nil {
		u.reservedJobs[name] = newReservations()
	}
	reserved := u.reservedJobs[name]
	answers := reserved.answers
	u.mu.Unlock()
	if err := q.CatchUp(ctx); err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	reserved.measured(answers)
	return nil
}

// reserveJobs reserves a place for as many of the jobs, in order, as the limit allows, and returns their number. A job
// that is open or reserved needs no further place. It also returns the tenant's use. measureJobs must have been called.
func (u *Usage) reserveJobs(name string, limit uint64, ids ...string) (n int, used uint64, release func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	reserved, open := u.reservedJobs[name], u.status(name, 0).OpenJobs
	var mine []*reservation
	for _, id := range ids {
		if _, isOpen := u.jobs[id]; !isOpen {
			if !reserved.has(id) && open+reserved.total >= limit {
				break
			}
			mine = append(mine, reserved.add(id, 1))
		}
		n++
	}
	return n, open + reserved.total, func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		reserved.release(mine...)
	}
}

// measureBytes brings a tenant's stored bytes up to date.
func (q *Quotas) measureBytes(ctx context.Context, name string) error {
	state := q.stateOf(name)
	q.mu.Lock()
	state.measurements++
	number := state.measurements
	answers := state.reservedBytes.answers
	q.mu.Unlock()
	stored, err := q.Storage.StoredBytes(ctx, name)
	if err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if number > state.storedBy { // An earlier measurement may lack content whose reservations are gone.
		state.stored = stored
		state.storedBy = number
		state.reservedBytes.measured(answers)
	}
	return nil
}

// A pipeline that waits for open jobs to end checks again after a pause that doubles between these limits.
const (
	minPause = 2 * time.Millisecond
	maxPause = 250 * time.Millisecond
)

// AdmitChunks waits until the tenant's quota of open jobs allows some of a pipeline's jobs, and returns how many of
// them, counted from the first. The caller must call release when they have been submitted. It fails only when ctx
// ends, so it also waits through an outage of the log.
func (q *Quotas) AdmitChunks(ctx context.Context, name string, ids []string) (n int, release func(), err error) {
	if s, err := q.Settings.Lookup(ctx, name); err == nil && s.MaxOpenJobs == 0 {
		return len(ids), func() {}, nil
	}
	turn := q.stateOf(name).turn
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		return 0, nil, context.Cause(ctx)
	}
	for pause := minPause; ; pause = min(2*pause, maxPause) {
		n, release = q.tryChunks(ctx, name, ids, pause == minPause)
		if n > 0 {
			return n, release, nil
		}
		if err := ctxtime.Sleep(ctx, pause); err != nil {
			return 0, nil, err
		}
	}
}

// tryChunks returns 0 if the jobs must wait, or if that cannot be determined now.
func (q *Quotas) tryChunks(ctx context.Context, name string, ids []string, first bool) (n int, release func()) {
	s, err := q.Settings.Lookup(ctx, name)
	if err == nil && s.MaxOpenJobs == 0 {
		return len(ids), func() {}
	}
	if err != nil || q.measureJobs(ctx, name) != nil {
		return 0, nil
	}
	n, _, release = q.Usage.reserveJobs(name, s.MaxOpenJobs, ids...)
	if n == 0 && first {
		// After a restart, a pipeline submits its jobs again to learn the outcomes of those that have ended.
		if spec, _ := readSpec(ctx, q.Log, actors.JobAddress(ids[0]).Stream()); spec != nil {
			n = 1
		}
	}
	return n, release
}
