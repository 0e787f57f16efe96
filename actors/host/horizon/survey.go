package horizon

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/leaderboard"
	"github.com/shardy-network/orchestrator/projections/openwork"
	"github.com/shardy-network/orchestrator/projections/tenants"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// recordsPerMark is the distance between marks. A mark takes 16 bytes, and finding the leaf of a position reads
	// half as many records on average.
	recordsPerMark = 512
	// markedGapBytes is the size from which a gap has a mark at its beginning. Where no record is retained, a drop would
	// otherwise read all earlier gaps. Of two adjacent gaps, one has at least half of maxGapSubtrees, or 32 KiB.
	markedGapBytes = 16 << 10
	// surveyBatch is the number of records that are passed to the projections at once.
	surveyBatch = 1024
)

// everything also matches system events, which must not end up inside a gap.
var everything = events.Filter{Types: []string{""}}

// A survey is what has been learnt by reading the log up to the place to which the horizon moves next.
type survey struct {
	log   Log
	drops logread.Drops
	// start is the position of the horizon when the survey began. The survey passes it whatever the limit is.
	start events.Position

	end       mark
	beforeUs  int64  // the latest time of an append up to end
	marks     []mark // in order of position; the first is the beginning of the log
	sinceMark int
	lastMove  uint64 // the revision of the last HorizonMoved fact up to end
	// pipelines has the pipelines that are not dropped, as of end.
	pipelines map[string]*pipeline
	// chains has the jobs in segments that belong to no pipeline and are not dropped, as of end.
	chains      map[string]*chain
	projections []basedProjection // at end, or at start while end precedes it
}

// A mark gives the number of leaves up to and including the record at a position.
type mark struct {
	pos    events.Position
	leaves uint64
}

type pipeline struct {
	deleted bool
	// jobs counts the pipeline's jobs and its reuses of verdicts, as far as those jobs are not dropped. A job sends its
	// corrections to the pipelines that have reused it, and they must not reach a new pipeline with the same ID.
	jobs uint64
}

type chain struct {
	deleted  bool
	reusedBy []string // the pipeline of each reuse of its verdict
}

// A basedProjection is one whose state at the horizon is stored in the log's base.
type basedProjection interface {
	logread.Projection
	BaseState() (logread.State, error)
}

func newSurvey(ctx context.Context, log Log, base *eventv1.HistoryBase, logger *slog.Logger) (*survey, error) {
	open, err := openwork.Open(ctx, "", log, openwork.Options{Logger: logger})
	if err != nil {
		return nil, err
	}
	usage, err := tenants.OpenUsage(ctx, "", log, logger)
	if err != nil {
		return nil, err
	}
	contributions, err := leaderboard.Open(ctx, "", log, logger)
	if err != nil {
		return nil, err
	}
	return &survey{
		log:         log,
		drops:       logread.Drops(base.GetNumber()),
		start:       events.Position(base.GetPosition()),
		beforeUs:    base.GetBeforeUs(),
		marks:       []mark{{}},
		pipelines:   map[string]*pipeline{},
		chains:      map[string]*chain{},
		projections: []basedProjection{open, usage, contributions},
	}, nil
}

// leafLimit returns the limit that only a number of leaves sets.
func leafLimit(leaves uint64) Limit {
	return Limit{Before: time.UnixMicro(math.MaxInt64), Position: math.MaxUint64, Leaves: leaves}
}

// isLeaf reports whether a record is a leaf of the orchestrator's Merkle tree.
func isLeaf(r *events.Record) bool { return !strings.HasPrefix(r.Type, "$") && rooms.Owns(r.Stream) }

// advance reads the log up to a limit.
func (s *survey) advance(ctx context.Context, limit Limit) error {
	var batch []events.Record
	for r, err := range s.log.ReadAll(ctx, s.end.pos, events.Filter{}) {
		if err != nil {
			return err
		}
		if !r.IsGap() && !isLeaf(&r) {
			continue
		}
		beyond := r.Pos > limit.Position || s.end.leaves >= limit.Leaves || !r.Time.Before(limit.Before)
		if beyond && r.Pos > s.start {
			break
		}
		if err := s.take(&r); err != nil {
			return err
		}
		if r.Pos <= s.start {
			continue
		}
		s.beforeUs = max(s.beforeUs, r.Time.UnixMicro())
		batch = append(batch, r)
		if len(batch) < surveyBatch {
			continue
		}
		if err := s.project(ctx, batch); err != nil {
			return err
		}
		batch = batch[:0]
	}
	return s.project(ctx, batch)
}

// take moves the end of the survey past a leaf or a gap.
func (s *survey) take(r *events.Record) error {
	if err := s.drops.Check(r); err != nil {
		return err
	}
	if r.IsGap() && len(r.Data) >= markedGapBytes {
		s.addMark(s.end)
	}
	s.end.pos = r.Pos
	if r.IsGap() {
		gap, _, err := transparency.ParseGap(r.Data)
		if err == nil && uint64(gap.First) != s.end.leaves {
			err = fmt.Errorf("%w: the gap at position %d begins with leaf %d, not %d", events.ErrCorrupt, r.Pos, gap.First, s.end.leaves)
		}
		s.end.leaves = uint64(gap.End())
		return err
	}
	s.end.leaves++
	s.sinceMark++
	if s.sinceMark >= recordsPerMark {
		s.addMark(s.end)
		s.sinceMark = 0
	}
	if r.Type == typeHorizonMoved {
		s.lastMove = r.Rev
	}
	err := s.notePipeline(r)
	s.noteChain(r)
	return err
}

// notePipeline counts the jobs of pipelines, and notes their deletion.
func (s *survey) notePipeline(r *events.Record) (err error) {
	id, ofPipeline := strings.CutPrefix(r.Stream, actors.PipelineType+"-")
	switch {
	case ofPipeline && r.Rev == 0:
		s.pipelines[strings.Clone(id)] = new(pipeline)
	case ofPipeline && r.Type == typeContentDeleted && s.pipelines[id] != nil:
		s.pipelines[id].deleted = true
	case r.Type == typeJobSubmitted:
		r.Shared, err = events.Decode(*r)
		submitted, _ := r.Shared.(*eventv1.JobSubmitted)
		if p := s.pipelines[submitted.GetSpec().GetPipeline()]; p != nil {
			p.jobs++
		}
	case r.Type == typeVerdictReused:
		r.Shared, err = events.Decode(*r)
		reused, _ := r.Shared.(*eventv1.VerdictReused)
		if p := s.pipelines[reused.GetPipeline()]; p != nil {
			p.jobs++
		}
	}
	return err
}

// retains reports whether a pipeline exists and was not deleted before the end of the survey. The ID may be empty.
func (s *survey) retains(id string) bool {
	p := s.pipelines[id]
	return p != nil && !p.deleted
}

// noteChain follows the jobs in segments. notePipeline must have decoded the record.
func (s *survey) noteChain(r *events.Record) {
	id, ofJob := strings.CutPrefix(r.Stream, actors.JobType+"-")
	if !ofJob {
		return
	}
	if f, ok := r.Shared.(*eventv1.JobSubmitted); ok && segment.Chained(f.Spec) && f.Spec.Pipeline == "" {
		s.chains[strings.Clone(id)] = new(chain)
	}
	c := s.chains[id]
	if c == nil {
		return
	}
	if f, ok := r.Shared.(*eventv1.VerdictReused); ok {
		c.reusedBy = append(c.reusedBy, f.Pipeline)
	}
	c.deleted = c.deleted || r.Type == typeContentDeleted
}

// retainsChain is like retains for a job in segments. It also counts a retained pipeline that has reused the verdict.
func (s *survey) retainsChain(id string) bool {
	c := s.chains[id]
	return c != nil && (!c.deleted || slices.ContainsFunc(c.reusedBy, s.retains))
}

// project applies the leaves up to the end of the survey to the projections.
func (s *survey) project(ctx context.Context, batch []events.Record) error {
	if len(batch) == 0 {
		return nil
	}
	var matching []events.Record
	for _, p := range s.projections {
		filter := p.Filter()
		matching = matching[:0]
		for i := range batch {
			r := &batch[i]
			if !filter.Match(r.Stream, r.Type) {
				continue
			}
			if r.Shared == nil {
				r.Shared, _ = events.Decode(*r) // The projection decodes it again, and gets the error.
			}
			matching = append(matching, *r)
		}
		if err := p.Apply(ctx, matching, s.end.pos); err != nil {
			return err
		}
	}
	return nil
}

// states returns the states of the projections at the end of the survey.
func (s *survey) states() (states []logread.State, _ error) {
	for _, p := range s.projections {
		state, err := p.BaseState()
		if err != nil {
			return nil, err
		}
		states = append(states, state)
	}
	return states, nil
}

// markBefore returns the last mark that precedes a position.
func (s *survey) markBefore(pos events.Position) mark {
	i, _ := s.findMark(pos)
	return s.marks[i-1]
}

func (s *survey) findMark(pos events.Position) (index int, found bool) {
	return slices.BinarySearchFunc(s.marks, pos, func(m mark, pos events.Position) int { return cmp.Compare(m.pos, pos) })
}

func (s *survey) addMark(m mark) {
	if i, found := s.findMark(m.pos); !found {
		s.marks = slices.Insert(s.marks, i, m)
	}
}

// noteDrop forgets what a drop has removed.
func (s *survey) noteDrop(number uint64, chosen *selection, list *gapList) {
	s.drops = logread.Drops(number)
	for _, u := range chosen.units {
		for _, id := range append([]string{u.pipeline}, u.reusedBy...) {
			if p := s.pipelines[id]; p != nil {
				p.jobs--
			}
		}
		switch u.at.Room {
		case actors.PipelineType:
			delete(s.pipelines, u.at.ID)
		case actors.JobType:
			delete(s.chains, u.at.ID)
		}
	}
	// A mark at the end of a gap goes too. A read from it would miss the gap, which could then not be extended.
	gaps := list.gaps
	s.marks = slices.DeleteFunc(s.marks, func(m mark) bool {
		for len(gaps) > 0 && gaps[0].Last < m.pos {
			gaps = gaps[1:]
		}
		return len(gaps) > 0 && m.pos > gaps[0].After
	})
	for _, m := range list.marks {
		s.addMark(m)
	}
}
