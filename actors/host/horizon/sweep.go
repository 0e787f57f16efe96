package horizon

import (
	"context"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These limits end the selection of a drop. Its fact is stored twice, because the command has it too, and must fit into
// one append.
const (
	maxListedBytes = 256 << 10
	maxRecords     = 128 << 10
	maxListedSizes = 48 << 10 // of checkpoints; only a stream of very many records has more
)

// recheckShare limits the time that is spent in vain on candidates which had to wait, to one part in this many.
const recheckShare = 20

// These are the types of facts that the horizon looks at.
const (
	typeJobSubmitted   = "JobSubmitted"
	typeVerdictReused  = "VerdictReused"
	typeContentDeleted = "ContentDeleted"
	typeSnapshot       = "WorkerSnapshotTaken"
	typeShardTaken     = "ShardTaken"
	typeDrawsOpened    = "DrawsOpened"
	typeAllowanceNoted = "AllowanceNoted"
	typeHorizonMoved   = "HorizonMoved"
)

// candidates matches the facts after which a stream, or its beginning, may be dropped. Deletions go by their numbers.
var candidates = events.Filter{Types: []string{
	typeContentDeleted, "ClaimReleased", "WorkerDisconnected", typeSnapshot, typeShardTaken, typeDrawsOpened,
}}

// A sweep goes through the candidates before the horizon in the order of the log. It does not keep those that must
// wait for something else, because there is no bound on their number. It reads them again instead.
type sweep struct {
	after events.Position // the last position that was examined
	// If waiting is set, the first candidate that must wait follows the position resume.
	waiting bool
	resume  events.Position
	// The sweep reads candidates again while after precedes reached. The time that takes sets nextRecheck.
	reached     events.Position
	nextRecheck time.Time
	// pipelines has the deleted pipelines that wait for their jobs to be dropped, each with the position after which its
	// candidate is found again.
	pipelines map[string]events.Position
}

// A verdict says what happens to a candidate.
type verdict int

const (
	dropNow   verdict = iota
	dropLater         // It is examined again.
	keep              // It is gone already, or needs another candidate fact.
)

// A chooser is the state of one call of sweep.choose.
type chooser struct {
	*sweep
	horizon *Horizon
	policy  *Policy
	selection
	// follows has, for each unit, the position after which its candidate is found again.
	follows     map[actors.Address]events.Position
	truncations map[actors.Address]*unit
	jobs        map[string]*jobUnit // those of the current page of candidates
	examined    int                 // the number of candidates that were read
	listedBytes int
	records     int
}

// choose returns the units of the next drop. It returns an empty selection only at the end of the survey.
func (s *sweep) choose(ctx context.Context, h *Horizon, p *Policy) (*selection, error) {
	if s.waiting && s.after >= s.reached && !time.Now().Before(s.nextRecheck) {
		s.reached = s.after
		s.after = s.resume
		s.waiting = false
		s.nextRecheck = time.Now()
	}
	for {
		c := &chooser{
			sweep: s, horizon: h, policy: p,
			follows: map[actors.Address]events.Position{}, truncations: map[actors.Address]*unit{},
		}
		began, rechecks := time.Now(), s.after < s.reached
		if err := c.run(ctx); err != nil {
			return nil, err
		}
		if rechecks {
			// A long deletion makes all its jobs wait once. A pause after those would let the next ones accumulate.
			inVain := 1 - min(float64(len(c.units))/float64(max(c.examined, 1)), 1)
			s.nextRecheck = s.nextRecheck.Add(time.Duration(recheckShare * inVain * float64(time.Since(began))))
		}
		if !c.isEmpty() {
			return &c.selection, c.addAnnouncements(ctx)
		}
		if s.after >= h.survey.end.pos {
			return &c.selection, nil
		}
	}
}

func (c *chooser) run(ctx context.Context) error {
	if err := c.addPipelines(ctx); err != nil {
		return err
	}
	if err := c.addDeletions(ctx); err != nil {
		return err
	}
	if err := c.addCandidates(ctx); err != nil {
		return err
	}
	if err := c.removeUnerased(ctx); err != nil {
		return err
	}
	return c.removeUnpaid(ctx)
}

func (c *chooser) isFull() bool {
	return c.listedBytes >= maxListedBytes || c.records >= maxRecords>>c.horizon.failures
}

func (c *chooser) add(u *unit) {
	c.units = append(c.units, u)
	c.listedBytes += len(u.at.Stream())
	c.records += len(u.positions)
}

// wait makes a later pass of the sweep return to the candidates after a position.
func (c *chooser) wait(after events.Position) {
	if !c.waiting || after < c.resume {
		c.resume = after
	}
	c.waiting = true
}

// isOld reports whether a unit exists and all its records precede the horizon.
func (c *chooser) isOld(u *unit) bool { return u.last > 0 && u.last <= c.horizon.survey.end.pos }

// addCandidates continues the sweep until the drop is full.
func (c *chooser) addCandidates(ctx context.Context) error {
	end := c.horizon.survey.end.pos
	if c.after >= end {
		return nil
	}
	var page []events.Record
	for r, err := range c.horizon.log.ReadAll(ctx, c.after, candidates) {
		if err != nil {
			return err
		}
		if r.Pos > end {
			break
		}
		page = append(page, r)
		if len(page) < jobsPerRead {
			continue
		}
		if err := c.examinePage(ctx, page); err != nil || c.isFull() {
			return err
		}
		page = page[:0]
	}
	if err := c.examinePage(ctx, page); err != nil || c.isFull() {
		return err
	}
	c.after = end
	return nil
}

// examinePage examines consecutive candidates until the drop is full.
func (c *chooser) examinePage(ctx context.Context, page []events.Record) (err error) {
	var ids []string
	for i := range page {
		if at := addressOf(page[i].Stream); at.Room == actors.JobType && rooms.Owns(page[i].Stream) {
			ids = append(ids, at.ID)
		}
	}
	c.jobs, err = readJobs(ctx, c.horizon.log, ids)
	for i := 0; i < len(page) && err == nil && !c.isFull(); i++ {
		err = c.examine(ctx, &page[i])
		c.after = page[i].Pos
		c.examined++
	}
	return err
}

// examine adds the unit of a candidate to the drop, or notes that it must wait.
func (c *chooser) examine(ctx context.Context, r *events.Record) error {
	at := addressOf(r.Stream)
	if _, chosen := c.follows[at]; chosen || !rooms.Owns(r.Stream) {
		return nil
	}
	var u *unit
	var err error
	v := keep
	switch {
	case r.Type == typeSnapshot:
		return c.truncateWorker(ctx, r)
	case r.Type == typeShardTaken:
		return c.truncate(ctx, at, r.Rev, r.Type)
	case r.Type == typeDrawsOpened:
		c.follows[at] = c.after // One look for each node is enough.
		return c.truncateBalances(ctx, at.ID)
	case !endsForGood(at.Room) && IsPermanent(c.horizon.log):
	case at.Room == actors.PipelineType:
		if c.pipelines == nil {
			c.pipelines = map[string]events.Position{}
		}
		c.pipelines[at.ID] = c.after
	case at.Room == actors.JobType:
		u = c.jobs[at.ID].unit
		v, err = c.examineJob(ctx, c.jobs[at.ID])
	case at.Room == actors.ContentType:
		u, v, err = c.examineUpload(ctx, at)
	case at.Room == actors.WorkerType:
		u, v, err = c.examineVisitor(ctx, at, r)
	}
	if err == nil && v == dropNow {
		c.add(u)
		c.follows[at] = c.after
	}
	if v == dropLater {
		c.wait(c.after)
	}
	return err
}

// examineJob looks at a deleted job.
func (c *chooser) examineJob(ctx context.Context, j *jobUnit) (verdict, error) {
	survey := c.horizon.survey
	if j.state.Deleted == nil {
		return keep, nil
	}
	if !c.isOld(j.unit) || survey.retains(j.pipeline) || slices.ContainsFunc(j.reusedBy, survey.retains) {
		return dropLater, nil
	}
	if j.mayGrow() && IsPermanent(c.horizon.log) {
		return dropLater, nil
	}
	waits, err := c.waitsForChain(ctx, &j.state)
	if err != nil || waits {
		return dropLater, err
	}
	return dropNow, nil
}

// waitsForChain reports whether a segment must wait for the job for which it ran, or that job for its segments.
//
// A repeated request derives the same segment IDs, so the stream that the request names must be the last to go. That
// is the pipeline, if there is one.
func (c *chooser) waitsForChain(ctx context.Context, s *job.State) (bool, error) {
	exists := func(id string) (bool, error) {
		return logread.Optional(c.horizon.log, actors.JobAddress(id).Stream()).Exists(ctx)
	}
	whole := s.Spec.GetSegment().GetJob()
	inPipeline := s.Spec.GetPipeline() != ""
	switch {
	case whole != "" && inPipeline: // The segment follows the job of its chunk, so it need not know why that job stays.
		return exists(whole)
	case whole != "":
		return c.horizon.survey.retainsChain(whole), nil
	case inPipeline || !segment.Chained(s.Spec):
		return false, nil
	}
	chain := s.Chain()
	for serial := range chain.Serial + 1 {
		chain.Serial = serial
		if found, err := exists(chain.NextJob()); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// examineUpload looks at an upload of which a claim was released.
func (c *chooser) examineUpload(ctx context.Context, at actors.Address) (*unit, verdict, error) {
	claims := 0
	u, err := readWhole(ctx, c.horizon.log, at, func(fact events.Fact) error {
		if _, released := fact.(*eventv1.ClaimReleased); released {
			claims--
		} else {
			claims++
		}
		return nil
	})
	if err != nil || claims > 0 || !c.isOld(u) {
		return nil, keep, err
	}
	return u, dropNow, nil
}

// examineVisitor looks at a worker that has disconnected.
func (c *chooser) examineVisitor(ctx context.Context, at actors.Address, r *events.Record) (*unit, verdict, error) {
	// Most disconnections are followed by another connection, which one record shows.
	last, _, err := logread.Optional(c.horizon.log, r.Stream).Last(ctx)
	if err != nil || last.Pos > c.horizon.survey.end.pos || last.Rev > r.Rev+worker.SnapshotInterval {
		return nil, keep, err
	}
	state := worker.EntityType.Zero(at.ID)
	u, err := readWhole(ctx, c.horizon.log, at, func(fact events.Fact) (err error) {
		state, err = worker.Evolve(state, fact)
		return err
	})
	if err != nil || !c.isOld(u) || !isVisitor(&state) {
		return nil, keep, err
	}
	if truncation := c.truncations[at]; truncation != nil {
		c.units = slices.DeleteFunc(c.units, func(u *unit) bool { return u == truncation })
	}
	return u, dropNow, nil
}

// isVisitor reports whether a worker has left, and has no standing that a new key would lack.
func isVisitor(s *worker.State) bool {
	counted := s.Record.Agreed > 0 || s.Record.Contradicted > 0 || s.Record.Rejected > 0 ||
		s.Record.RingersPassed > 0 || s.Record.RingersFailed > 0
	return !s.Connected && !s.Banned && !s.Drained && !s.NameHidden && !counted
}

// addPipelines adds the deleted pipelines whose jobs are all dropped. One that must still wait becomes an ordinary
// candidate again. It could otherwise fill every selection, only to be taken out of it.
func (c *chooser) addPipelines(ctx context.Context) error {
	for id, after := range c.pipelines {
		p := c.horizon.survey.pipelines[id]
		if p == nil {
			delete(c.pipelines, id)
			continue
		}
		if p.jobs > 0 || c.isFull() {
			continue
		}
		delete(c.pipelines, id)
		var deleted *eventv1.ContentDeleted
		u, err := readWhole(ctx, c.horizon.log, actors.PipelineAddress(id), func(fact events.Fact) error {
			if f, ok := fact.(*eventv1.ContentDeleted); ok {
				deleted = f
			}
			return nil
		})
		if err != nil {
			return err
		}
		complete, err := c.isComplete(ctx, deleted.GetDeletion())
		if err != nil {
			return err
		}
		if !complete || !c.isOld(u) {
			c.wait(after)
			continue
		}
		c.add(u)
		c.follows[u.at] = after
	}
	return nil
}

// isComplete reports whether a deletion has nothing left to do. Until then, only the events of a pipeline lead it to the
// uploads of its chunks. An incomplete deletion is dropped when its retry has succeeded.
func (c *chooser) isComplete(ctx context.Context, id string) (bool, error) {
	if events.CheckEntityID(id) != nil {
		return true, nil
	}
	last, err := logread.Optional(c.horizon.log, actors.Address{Room: actors.DeletionType, ID: id}.Stream()).LastFact(ctx)
	outcome, finished := last.Fact.(*eventv1.DeletionFinished)
	return last.Fact == nil || finished && !outcome.Incomplete, err
}

// addDeletions adds the next deletions in the order of their numbers. Readers find the remaining ones by the number of
// the last that was dropped. All from the first that must be retried stay.
func (c *chooser) addDeletions(ctx context.Context) (err error) {
	var postponed map[string]string
	if c.policy.Postponed != nil {
		postponed, err = c.policy.Postponed(ctx)
	}
	for number := c.horizon.base.GetDroppedDeletions() + 1; err == nil && !c.isFull(); number++ {
		at := deletion.Address(number)
		if _, waits := postponed[at.Stream()]; waits {
			return nil
		}
		finished := false
		u, err := readWhole(ctx, c.horizon.log, at, func(fact events.Fact) error {
			_, finished = fact.(*eventv1.DeletionFinished)
			return nil
		})
		if err != nil || !finished || !c.isOld(u) {
			return err
		}
		c.add(u)
	}
	return err
}

// removeUnerased takes the units out of the drop whose content is released but not erased.
func (c *chooser) removeUnerased(ctx context.Context) error {
	var blobs [][32]byte
	for _, u := range c.units {
		blobs = append(blobs, u.blobs...)
	}
	if c.policy.AwaitErasure == nil || len(c.units) == 0 {
		return nil
	}
	awaiting, err := c.policy.AwaitErasure(ctx, blobs)
	if err != nil {
		return err
	}
	c.postpone(func(u *unit) bool {
		own := awaiting[:len(u.blobs)]
		awaiting = awaiting[len(u.blobs):]
		return slices.Contains(own, true)
	})
	return nil
}

// removeUnpaid takes the jobs out of the drop that the settlement needs.
func (c *chooser) removeUnpaid(ctx context.Context) error {
	jobs := c.jobIDs()
	if c.policy.Unpaid == nil || len(jobs) == 0 {
		return nil
	}
	unpaid, err := c.policy.Unpaid(ctx, jobs)
	if err != nil {
		return err
	}
	c.postpone(func(u *unit) bool {
		if u.at.Room != actors.JobType {
			return false
		}
		waits := unpaid[0]
		unpaid = unpaid[1:]
		return waits
	})
	return nil
}

// postpone calls waits for each unit in order, and takes those out of the drop for which it returns true.
func (c *chooser) postpone(waits func(*unit) bool) {
	var remaining []*unit
	for _, u := range c.units {
		if !waits(u) {
			remaining = append(remaining, u)
		} else if after, isCandidate := c.follows[u.at]; isCandidate {
			c.wait(after)
		}
	}
	c.units = remaining
}
