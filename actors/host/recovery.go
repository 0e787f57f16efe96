package host

import (
	"context"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A recoveryScan resumes the open jobs after a start or a takeover of shards. Jobs that were never
// dispatched are given to the dispatcher without loading their actors; the others are loaded. If
// the log has few events since the oldest open job was submitted, the scan reads it sequentially.
// Otherwise it reads each job's stream separately.
type recoveryScan struct {
	host *Host
	// acquire waits until another job may be loaded, and returns the function to call when that job
	// is loaded. ok is false if the scan is cancelled.
	acquire func() (done func(), ok bool)
	// inFlight is a semaphore for the jobs that have been sent to the dispatcher and that it has
	// not queued yet.
	inFlight chan struct{}

	mu sync.Mutex
	// jobs holds the IDs of the jobs that are not resumed yet. The value is true if the job or one
	// of its slots is known to have a further fact, so that the job's actor must be loaded. It is
	// guarded by mu.
	jobs map[string]bool
}

func newRecoveryScan(h *Host, jobs []string, acquire func() (func(), bool)) *recoveryScan {
	s := &recoveryScan{
		host:     h,
		acquire:  acquire,
		inFlight: make(chan struct{}, maxRecoveredInFlight),
		jobs:     make(map[string]bool, len(jobs)),
	}
	for _, id := range jobs {
		s.jobs[id] = false
	}
	return s
}

// recoveryScans is the set of scans in progress. A cluster member may have several.
type recoveryScans struct {
	active atomic.Bool // whether list has an element; lets noteAppend skip the mutex
	mu     sync.Mutex
	list   []*recoveryScan // guarded by mu
}

func (x *recoveryScans) add(s *recoveryScan) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.list = append(x.list, s)
	x.active.Store(true)
}

func (x *recoveryScans) remove(s *recoveryScan) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.list = slices.DeleteFunc(x.list, func(o *recoveryScan) bool { return o == s })
	x.active.Store(len(x.list) > 0)
}

// noteAppend informs the running scans that an entity has new facts. It must be called after every
// append, before any effect of it starts.
func (x *recoveryScans) noteAppend(to actors.Address) {
	if !x.active.Load() {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, s := range x.list {
		s.markChanged(to)
	}
}

// typeJobSubmitted is the type of a job's first event. Observers are notified of it only in the member that wrote it.
const typeJobSubmitted = "JobSubmitted"

// typeJobRestricted is the type of the event that completes the submission of a job with a pool.
const typeJobRestricted = "JobRestricted"

// maxRecoveredInFlight bounds the jobs that have been read and wait in the dispatcher's mailbox.
// Each takes about 1 KB.
const maxRecoveredInFlight = 4096

// run resumes the jobs in open.
func (s *recoveryScan) run(ctx context.Context, open Open) {
	h := s.host
	h.scans.add(s)
	defer h.scans.remove(s)
	// The scan reads the facts that were decided before this point, and noteAppend reports all later ones.
	h.commits.flush()
	if !h.clustered() && open.Since > 0 {
		s.scanLog(ctx, open.Since)
	}
	s.forEach(open.Jobs, func(id string) bool {
		changed, pending := s.status(id)
		if !pending {
			return true
		}
		if !changed && s.readAndEnqueue(id) {
			return ctx.Err() == nil
		}
		return s.load(id)
	})
}

// markChanged records that a job or one of its slots has a new fact.
func (s *recoveryScan) markChanged(to actors.Address) {
	id := to.ID
	switch to.Room {
	case actors.JobType:
	case actors.AssignmentType:
		id, _, _ = actors.ParseSlotID(id)
	default:
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, pending := s.jobs[id]; pending {
		s.jobs[id] = true
	}
}

func (s *recoveryScan) status(id string) (changed, pending bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed, pending = s.jobs[id]
	return changed, pending
}

// maxScannedPerJob bounds the sequential scan, in events per open job. If the log has more, the
// jobs are read one by one.
const maxScannedPerJob = 4

// scanLog reads the log sequentially after a position, and queues the jobs that have no fact but
// their submission.
func (s *recoveryScan) scanLog(ctx context.Context, after events.Position) {
	log := s.host.cfg.Log
	budget := maxScannedPerJob * len(s.jobs)
	end := after
	for r, err := range log.ReadAll(ctx, after, events.Filter{}) {
		if err != nil || budget == 0 {
			return
		}
		budget--
		end = r.Pos
		if entityType, id, _ := strings.Cut(r.Stream, "-"); r.Type != typeJobSubmitted && r.Type != typeJobRestricted {
			s.markChanged(actors.Address{Room: entityType, ID: id})
		}
	}
	kind, ok := s.host.cfg.Rooms(actors.JobType)
	if !ok {
		return
	}
	for r, err := range log.ReadAll(ctx, after, events.Filter{Types: []string{typeJobSubmitted}}) {
		if err != nil || r.Pos > end {
			return
		}
		_, id, _ := strings.Cut(r.Stream, "-")
		if changed, pending := s.status(id); changed || !pending {
			continue
		}
		fact, err := events.Decode(r)
		if err != nil {
			continue // The job's actor will report the error.
		}
		entity := kind.Open(id)
		if entity.Evolve(fact) != nil {
			continue
		}
		if !s.enqueue(entity, id, noFacts) && !s.load(id) {
			return
		}
	}
}

// load resumes a job through its actor. It returns false if the scan is cancelled.
func (s *recoveryScan) load(id string) bool {
	done, ok := s.acquire()
	if ok {
		s.host.reopenOne(actors.JobAddress(id), kindInternal, done)
	}
	return ok
}

// noFacts stands in for hasFacts when the sequential scan has shown that no slot of the job
// has facts.
func noFacts(actors.Address) (bool, error) { return false, nil }

// readAndEnqueue reads a job's stream and queues the job. It returns false if the job must be
// resumed through its actor.
func (s *recoveryScan) readAndEnqueue(id string) bool {
	h, to := s.host, actors.JobAddress(id)
	kind, ok := h.cfg.Rooms(to.Room)
	if !ok {
		return false
	}
	entity := kind.Open(id)
	if _, err := fold(h.ctx, h.cfg.Log, to.Stream(), entity, nil); err != nil {
		return false
	}
	return s.enqueue(entity, id, s.hasFacts)
}

// enqueue gives a job to the dispatcher if the job only waits for workers and has not changed since
// it was read. It reports whether it did.
func (s *recoveryScan) enqueue(entity actors.Entity, id string, hasFacts func(actors.Address) (bool, error)) bool {
	seek, ok := seekIfUnstarted(entity, hasFacts)
	select {
	case s.inFlight <- struct{}{}:
	case <-s.host.ctx.Done():
		return false
	}
	shard := s.host.shardOf(actors.JobAddress(id))
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := s.jobs[id]
	delete(s.jobs, id)
	if !ok || changed {
		<-s.inFlight
		return false
	}
	shard.mu.Lock()
	defer shard.mu.Unlock()
	if shard.closed || !shard.owned {
		<-s.inFlight
		return false
	}
	// Both locks are held, so any later change to the job or its shard reaches the dispatcher after
	// this message.
	s.host.toDispatcher(&recoveredJob{seek: seek, done: s.enqueued})
	return true
}

// enqueued is called by the dispatcher for each job that it has queued.
func (s *recoveryScan) enqueued() {
	s.host.counters.recovering.Add(-1)
	<-s.inFlight
}

// seekIfUnstarted returns a job's request for workers if the job was never dispatched: its only
// pending effects are to open slots, and begun reports that none of those slots has facts.
func seekIfUnstarted(entity actors.Entity, begun func(actors.Address) (bool, error)) (seek actors.Seek, ok bool) {
	for _, effect := range entity.React(nil) {
		tell, tells := effect.(actors.Tell)
		if !tells || !opensSlot(tell.Command) {
			return seek, false
		}
		to := tell.To
		_, slot, err := actors.ParseSlotID(to.ID)
		if err != nil {
			return seek, false
		}
		if begun, err := begun(to); begun || err != nil {
			return seek, false
		}
		if ok {
			seek.Slots = append(seek.Slots, slot)
			continue
		}
		d, err := entity.Decide(actors.Rules, &eventv1.Command{
			Kind: &eventv1.Command_ReseekSlot{ReseekSlot: &eventv1.ReseekSlot{Slot: slot}},
		})
		if err != nil || len(d.Effects) != 1 {
			return seek, false
		}
		seek, ok = d.Effects[0].(actors.Seek)
		if !ok {
			return seek, false
		}
	}
	return seek, ok
}

// hasFacts reports whether an entity's stream exists.
func (s *recoveryScan) hasFacts(to actors.Address) (bool, error) {
	return logread.Optional(s.host.cfg.Log, to.Stream()).Exists(s.host.ctx)
}

// The number of goroutines that read jobs. Reads of a local log are bound by the CPU, and those of
// a remote log by latency.
const (
	localReaders  = 8
	remoteReaders = 128
	// readsPerYield is how many jobs are read before a reader yields the CPU to the goroutines that
	// serve requests.
	readsPerYield = 16
)

// forEach calls visit for each ID, concurrently and roughly in order. Each goroutine stops when
// visit returns false.
func (s *recoveryScan) forEach(ids []string, visit func(id string) bool) {
	n := localReaders
	if s.host.clustered() {
		n = remoteReaders
	}
	var next atomic.Int64
	var all sync.WaitGroup
	for range min(n, len(ids)) {
		all.Go(func() {
			for i := next.Add(1); i <= int64(len(ids)) && visit(ids[i-1]); i = next.Add(1) {
				if i%readsPerYield == 0 {
					runtime.Gosched()
				}
			}
		})
	}
	all.Wait()
}
