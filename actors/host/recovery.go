package host

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// survey goes through the open jobs after a start. Those of whose slots nobody has had one are put in line without their
// actors: the log is read in one go where few other events lie between them, else job by job.
type recoveryScan struct {
	host     *Host
	acquire  func() (done func(), ok bool) // waits for its turn to take up another job; not ok: it is over
	inFlight chan struct{}                 // one for each job that the dispatcher has not put in line yet

	mu   sync.Mutex
	jobs map[string]bool // that were not taken up yet; true: something has happened since they were submitted. Guarded by mu
}

func newRecoveryScan(h *Host, jobs []string, acquire func() (func(), bool)) *recoveryScan {
	s := &recoveryScan{host: h, acquire: acquire, inFlight: make(chan struct{}, maxRecoveredInFlight), jobs: make(map[string]bool, len(jobs))}
	for _, id := range jobs {
		s.jobs[id] = false
	}
	return s
}

// surveys are those under way, of which a host in a cluster may have several.
type recoveryScans struct {
	active atomic.Bool // spares others the mutex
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

// see hears of every decision that was written, before anything follows from it.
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

// typeJobSubmitted is the type of the first event of a job.
const typeJobSubmitted = "JobSubmitted"

// maxAsked bounds the jobs that were read and wait for the dispatcher, some 1 KB each.
const maxRecoveredInFlight = 4096

// take takes up every job.
func (s *recoveryScan) run(ctx context.Context, open Open) {
	h := s.host
	h.scans.add(s)
	defer h.scans.remove(s)
	// The scan reads the facts that were decided before this point, and noteAppend reports all later ones. If the sync
	// fails, the reads below fail too.
	_ = h.log.Synced(h.ctx)
	if !h.mode.clustered() && open.Since > 0 {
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

// happened notes a fact of a job or of one of its slots.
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

// scanned is how many events are read in one go for each open job; with more, jobs are read one by one.
const maxScannedPerJob = 4

// scan puts the jobs in line that were submitted after a position.
func (s *recoveryScan) scanLog(ctx context.Context, after events.Position) {
	log := s.host.cfg.Log
	budget, end := maxScannedPerJob*len(s.jobs), after
	for r, err := range log.ReadAll(ctx, after, events.Filter{}) {
		if err != nil || budget == 0 {
			return
		}
		budget--
		end = r.Pos
		if entityType, id, _ := strings.Cut(r.Stream, "-"); r.Type != typeJobSubmitted {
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
			continue // its actor tells why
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

// load has the job's actor see to it. It reports false when it is over.
func (s *recoveryScan) load(id string) bool {
	done, ok := s.acquire()
	if ok {
		s.host.reopenOne(actors.JobAddress(id), kindInternal, done)
	}
	return ok
}

// nobody has had a slot of a job that only was submitted.
func noFacts(actors.Address) (bool, error) { return false, nil }

// read puts a job in line whose stream is read for it. It reports false when its actor has to see to the job.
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
	return s.enqueue(entity, id, h.hasFacts)
}

// line puts a job in line if there is nothing else to do for it, and nothing has happened since it was read.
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
	// With both locks held: the dispatcher hears later of what happens to the job, or to the shard.
	s.host.toDispatcher(&recoveredJob{seek, s.enqueued})
	return true
}

// lined follows every job that the dispatcher has put in line.
func (s *recoveryScan) enqueued() {
	s.host.counters.recovering.Add(-1)
	<-s.inFlight
}

// untouched is the request for workers of a job that has nothing else to repeat: none of its open slots has begun.
func seekIfUnstarted(entity actors.Entity, begun func(actors.Address) (bool, error)) (seek actors.Seek, ok bool) {
	for _, effect := range entity.React(nil) {
		if !opensSlot(effect) {
			return seek, false
		}
		to := effect.(actors.Tell).To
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
		d, err := entity.Decide(actors.Rules, &eventv1.Command{Kind: &eventv1.Command_ReseekSlot{ReseekSlot: &eventv1.ReseekSlot{Slot: slot}}})
		if err != nil || len(d.Effects) != 1 {
			return seek, false
		}
		if seek, ok = d.Effects[0].(actors.Seek); !ok {
			return seek, false
		}
	}
	return seek, ok
}

// begun reports whether an entity has facts.
func (h *Host) hasFacts(to actors.Address) (bool, error) {
	for _, err := range h.cfg.Log.Read(h.ctx, to.Stream(), events.Span{Limit: 1}) {
		if errors.Is(err, events.ErrNotFound) {
			return false, nil
		}
		return true, err
	}
	return true, nil
}

// How many read jobs at once: a log on this machine is read as fast as there are processors, one that is further away keeps
// them waiting.
const (
	localReaders  = 8
	remoteReaders = 128
	// readInRow is how many jobs are read before others have the processor, who serve meanwhile.
	readsPerYield = 16
)

// each calls one for each id, a few at a time and about in their order, until it says no.
func (s *recoveryScan) forEach(ids []string, visit func(id string) bool) {
	n := localReaders
	if s.host.mode.clustered() {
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
