package sample

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxBarred is the number of distrusted workers that a recomputation excludes. If another one
// receives the job, its result is distrusted in turn.
const maxBarred = 32

// A Run is the state of a pipeline's checks. It is a value: a method that changes it does not affect
// its copies. Stage numbers passed to those methods MUST be below [Run.Stages].
type Run struct {
	stages     []stage
	distrusted []voter          // sorted
	barred     []*eventv1.Party // the latest of them

	draws      uint32
	wrong      uint32
	recomputed uint32
}

// A stage holds the chunks of one stage, and its draw.
type stage struct {
	chunkstate.Table
	coversOmissions bool                 // see SampleSpec
	draw            *eventv1.SampleDrawn // the latest, or nil
	void            bool                 // that draw cannot support a statement
	report          *eventv1.StageSample // set when the sample is closed
	wanted          uint32               // see KeepSize
	deferred        bool                 // see Defer
}

// covers reports whether the stage's statement is about a chunk.
func (s *stage) covers(c chunkstate.Record) bool { return c.Verified || c.Settled && s.coversOmissions }

// covered returns the number of those chunks, and of the ones among them that the referee has computed.
func (s *stage) covered() (chunks, checked uint32) {
	if s.coversOmissions {
		return s.Settled, s.Checked + s.CheckedFailures
	}
	return s.Verified(), s.Checked
}

// Stages returns the number of stages that have started.
func (r *Run) Stages() uint32 { return uint32(len(r.stages)) }

// Draws returns the number of draws so far.
func (r *Run) Draws() uint32 { return r.draws }

// Barred returns the workers that must not receive a recomputation.
func (r *Run) Barred() []*eventv1.Party { return r.barred }

// Chunk returns the record of a chunk, which is zero if there is no such chunk.
func (r *Run) Chunk(stage, n uint32) chunkstate.Record {
	if stage >= r.Stages() {
		return chunkstate.Record{}
	}
	return r.stages[stage].At(n)
}

// Closed reports whether the current stage's sample is closed.
func (r *Run) Closed() bool { return len(r.stages) > 0 && r.current().report != nil }

// Distrusts reports whether the pipeline distrusts a worker.
func (r *Run) Distrusts(worker []byte) bool { return r.distrusts(chunkstate.VoterOf(worker)) }

func (r *Run) distrusts(v voter) bool {
	_, found := slices.BinarySearch(r.distrusted, v)
	return found
}

// Distrusted reports whether a chunk's outcome depends on a distrusted worker.
func (r *Run) Distrusted(c chunkstate.Record) bool { return !c.Checked && c.Voters.Any(r.distrusts) }

// Recomputing returns the chunks of a stage that have an open recomputation.
func (r *Run) Recomputing(stage uint32) (chunks []uint32) {
	if r.stages[stage].Recomputing == 0 {
		return nil
	}
	for n, c := range r.stages[stage].All() {
		if c.History().Next != "" {
			chunks = append(chunks, n)
		}
	}
	return chunks
}

func (r *Run) current() *stage { return &r.stages[len(r.stages)-1] }

// own returns a stage that the run no longer shares with its copies.
func (r *Run) own(stage uint32) *stage {
	r.stages = slices.Clone(r.stages)
	return &r.stages[stage]
}

// StartStage adds a stage.
func (r *Run) StartStage(spec *eventv1.SampleSpec) {
	r.stages = append(slices.Clip(r.stages), stage{coversOmissions: spec.GetCoversOmissions()})
}

// Reopen discards the stages after the given one. If that one was closed, its key is public, so it needs a new draw.
func (r *Run) Reopen(stage uint32) {
	r.stages = r.stages[:stage+1]
	s := r.own(stage)
	s.void = s.void || s.report != nil
	s.deferred = s.deferred && s.report == nil
	s.report = nil
}

// KeepSize makes the current stage, once it is reopened, wait for as many checks as its closed sample has. The time limit
// would otherwise replace the statement of a long run by that of a few seconds.
func (r *Run) KeepSize() {
	s := r.own(r.Stages() - 1)
	s.wanted = s.report.GetSampled()
}

// Chunks returns the records of a stage.
func (r *Run) Chunks(stage uint32) chunkstate.Table { return r.stages[stage].Table }

// Apply applies changes of one stage, and returns its records.
func (r *Run) Apply(stage uint32, changes []chunkstate.Change) chunkstate.Table {
	s := r.own(stage)
	for _, c := range changes {
		if c.Kind == chunkstate.Recomputing {
			r.recomputed++
		}
		if c.Outcome.GetCorrected() {
			r.wrong++
			// A distrusted result is replaced whatever its rank, so its replacement reveals nothing about the draw.
			s.void = s.void || !r.Distrusted(s.At(c.Chunk))
		}
	}
	s.Table = s.With(changes)
	return s.Table
}

// Distrust adds distrusted workers. That makes the draw void, because only their unchecked results
// are computed again, which shows the workers a part of the sample.
func (r *Run) Distrust(workers [][]byte) {
	r.distrusted = slices.Clone(r.distrusted)
	r.barred = slices.Clip(r.barred)
	for _, key := range workers {
		v := chunkstate.VoterOf(key)
		if at, found := slices.BinarySearch(r.distrusted, v); !found {
			r.distrusted = slices.Insert(r.distrusted, at, v)
			r.barred = append(r.barred, &eventv1.Party{Worker: key})
		}
	}
	r.barred = r.barred[max(len(r.barred)-maxBarred, 0):]
	r.own(r.Stages() - 1).void = true
}

// Draw records a draw.
func (r *Run) Draw(f *eventv1.SampleDrawn) {
	s := r.own(f.Stage)
	s.draw = f
	s.void = false
	r.draws = f.Draw
}

// IsValidDraw reports whether the current stage has a draw with this number, which is not void.
func (r *Run) IsValidDraw(draw uint32) bool {
	s := r.current()
	return s.draw != nil && s.draw.Draw == draw && !s.void
}

// Defer records that clients may have taken a stage's outputs unchecked. They were promised a check, so the stage
// waits for one however busy the referee is.
func (r *Run) Defer(stage uint32) { r.own(stage).deferred = true }

// IsKey reports whether key is that of the current stage's latest draw.
func (r *Run) IsKey(key []byte) bool {
	return len(key) == len(Key{}) && bytes.Equal(Key(key).Commitment(), r.current().draw.GetCommitment())
}

// Close records the report of a stage.
func (r *Run) Close(stage uint32, report *eventv1.StageSample) { r.own(stage).report = report }

// Share returns the current stage's part of a requested bound, if at least later stages follow it.
func (r *Run) Share(perMillion, later uint32) uint32 {
	for _, s := range r.stages[:len(r.stages)-1] {
		perMillion -= min(perMillion, s.report.GetMaxWrongPerMillion())
	}
	return perMillion / (later + 1)
}

// Trusted reports whether no outcome of any stage depends on a distrusted worker.
func (r *Run) Trusted() bool {
	if len(r.distrusted) == 0 {
		return true
	}
	for i := range r.stages {
		for _, c := range r.stages[i].All() {
			if r.Distrusted(c) {
				return false
			}
		}
	}
	return true
}

// Suspects returns the number of unchecked outcomes that depend on any of the workers, and the keys of those that have one.
func (r *Run) Suspects(workers [][]byte) (chunks uint32, involved [][]byte) {
	found := make(map[voter]bool, len(workers))
	for _, key := range workers {
		found[chunkstate.VoterOf(key)] = false
	}
	for i := range r.stages {
		for _, c := range r.stages[i].All() {
			suspect := false
			for v := range c.Voters.All() {
				if _, listed := found[v]; listed && !c.Checked {
					found[v] = true
					suspect = true
				}
			}
			if suspect {
				chunks++
			}
		}
	}
	for _, key := range workers {
		if v := chunkstate.VoterOf(key); found[v] {
			involved = append(involved, key)
			found[v] = false // The list may repeat a worker.
		}
	}
	return chunks, involved
}

// Report returns what the checks have established, given the key of the current stage's draw. Without
// a key, it claims no sample. It returns nil if the key is wrong or the draw is void.
func (r *Run) Report(key []byte) *eventv1.SampleReport {
	s := r.current()
	last := &eventv1.StageSample{Stage: r.Stages() - 1, Draw: s.draw.GetDraw()}
	last.Chunks, last.Checked = s.covered()
	switch {
	case len(key) > 0 && !r.IsKey(key):
		return nil
	case last.Checked == last.Chunks:
		last.Sampled = last.Chunks
	case len(key) == 0:
	case s.void:
		return nil
	default:
		last.Sampled = s.sampled(Key(key))
	}
	last.MaxWrongPerMillion = Bound(last.Chunks, last.Sampled, last.Draw)

	report := &eventv1.SampleReport{
		Wrong:             r.wrong,
		Recomputed:        r.recomputed,
		CaughtWorkers:     uint32(len(r.distrusted)),
		ConfidencePercent: ConfidencePercent,
	}
	for i := range r.stages {
		part := cmp.Or(r.stages[i].report, last)
		report.Stages = append(report.Stages, part)
		report.Chunks += part.Chunks
		report.Checked += part.Checked
		report.Sampled += part.Sampled
		if s := &r.stages[i]; s.coversOmissions {
			report.Omitted += s.Failed
			report.UnconfirmedOmissions += s.Failed - s.CheckedFailures
		}
		report.MaxWrongPerMillion = min(report.MaxWrongPerMillion+part.MaxWrongPerMillion, Unbounded)
	}
	return report
}

// sampled returns the number of covered chunks that precede the first unchecked one in the order of a draw.
func (s *stage) sampled(key Key) (count uint32) {
	first := uint64(math.MaxUint64)
	for n, c := range s.All() {
		if s.covers(c) && !c.Checked {
			first = min(first, key.Rank(n))
		}
	}
	for n, c := range s.All() {
		if s.covers(c) && c.Checked && key.Rank(n) < first {
			count++
		}
	}
	return count
}
