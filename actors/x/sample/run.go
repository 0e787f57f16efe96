package sample

import (
	"bytes"
	"cmp"
	"math"
	"slices"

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

// Stages returns the number of stages that have started.
func (r *Run) Stages() uint32 { return uint32(len(r.stages)) }

// Draws returns the number of draws so far.
func (r *Run) Draws() uint32 { return r.draws }

// Barred returns the workers that must not receive a recomputation.
func (r *Run) Barred() []*eventv1.Party { return r.barred }

// Chunk returns the record of a chunk, which is zero if there is no such chunk.
func (r *Run) Chunk(stage, n uint32) Chunk {
	if stage >= r.Stages() {
		return Chunk{}
	}
	return r.stages[stage].chunk(n)
}

// Closed reports whether the current stage's sample is closed.
func (r *Run) Closed() bool { return len(r.stages) > 0 && r.current().report != nil }

// Distrusts reports whether the pipeline distrusts a worker.
func (r *Run) Distrusts(worker []byte) bool { return r.distrusts(voterOf(worker)) }

func (r *Run) distrusts(v voter) bool {
	_, found := slices.BinarySearch(r.distrusted, v)
	return found
}

// Distrusted reports whether a chunk's outcome depends on a distrusted worker.
func (r *Run) Distrusted(c Chunk) bool { return !c.Checked && c.voters.any(r.distrusts) }

// Recomputing returns the chunks of a stage that have an open recomputation.
func (r *Run) Recomputing(stage uint32) (chunks []uint32) {
	if r.stages[stage].recomputing == 0 {
		return nil
	}
	for n, c := range r.stages[stage].settled() {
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
func (r *Run) StartStage() { r.stages = append(slices.Clip(r.stages), stage{}) }

// Reopen discards the stages after the given one. If that one was closed, its key is public, so it needs a new draw.
func (r *Run) Reopen(stage uint32) {
	r.stages = r.stages[:stage+1]
	s := r.own(stage)
	s.void = s.void || s.report != nil
	s.report = nil
}

// Settle records outcomes. A correction replaces a different outcome.
func (r *Run) Settle(stage uint32, jobs []*eventv1.SettledJob) {
	e := r.own(stage).edit()
	for _, j := range jobs {
		old := e.chunk(j.GetChunk())
		h := old.History()
		h.Next = ""
		h.dissenters = voterList(j.GetDissenters())
		if j.GetRecomputation() > 0 {
			h.Replaced = true
			h.Previous = old.Job
		}
		if j.GetCorrected() {
			r.wrong++
			h.dissenters += old.voters
			// A distrusted result is replaced whatever its rank, so its replacement reveals nothing about the draw.
			e.void = e.void || !r.Distrusted(old)
		}
		e.set(j.GetChunk(), Chunk{
			Job:      cmp.Or(j.GetReused(), j.GetJob()),
			voters:   voterList(j.GetVoters()),
			Settled:  true,
			Verified: j.GetVerified(),
			Checked:  j.GetChecked(),
		}, h)
	}
}

// Unsettle removes the outcomes of chunks.
func (r *Run) Unsettle(stage uint32, chunks []uint32) {
	e := r.own(stage).edit()
	for _, n := range chunks {
		e.set(n, Chunk{}, History{Recomputations: e.chunk(n).History().Recomputations})
	}
}

// Confirm records that the referee has confirmed the outcomes of chunks.
func (r *Run) Confirm(stage uint32, chunks []uint32) {
	e := r.own(stage).edit()
	for _, n := range chunks {
		e.endRecomputation(n, true)
	}
}

// Distrust adds distrusted workers. That makes the draw void, because only their unchecked results
// are computed again, which shows the workers a part of the sample.
func (r *Run) Distrust(workers [][]byte) {
	r.distrusted = slices.Clone(r.distrusted)
	r.barred = slices.Clip(r.barred)
	for _, key := range workers {
		v := voterOf(key)
		if at, found := slices.BinarySearch(r.distrusted, v); !found {
			r.distrusted = slices.Insert(r.distrusted, at, v)
			r.barred = append(r.barred, &eventv1.Party{Worker: key})
		}
	}
	r.barred = r.barred[max(len(r.barred)-maxBarred, 0):]
	r.own(r.Stages() - 1).void = true
}

// Recompute opens a recomputation for each chunk. id names a chunk's nth one.
func (r *Run) Recompute(stage uint32, chunks []uint32, id func(chunk, nth uint32) string) {
	e := r.own(stage).edit()
	for _, n := range chunks {
		c := e.chunk(n)
		h := c.History()
		h.Recomputations++
		h.Next = id(n, h.Recomputations)
		e.set(n, c, h)
		r.recomputed++
	}
}

// Abandon forgets the open recomputations of chunks, which stay distrusted.
func (r *Run) Abandon(stage uint32, chunks []uint32) {
	e := r.own(stage).edit()
	for _, n := range chunks {
		e.endRecomputation(n, false)
	}
}

// Draw records a draw.
func (r *Run) Draw(f *eventv1.SampleDrawn) {
	s := r.own(f.Stage)
	s.draw = f
	s.void = false
	r.draws = f.Draw
}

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
		for _, c := range r.stages[i].settled() {
			if r.Distrusted(c) {
				return false
			}
		}
	}
	return true
}

// Report returns what the checks have established, given the key of the current stage's draw. Without
// a key, it claims no sample. It returns nil if the key is wrong or the draw is void.
func (r *Run) Report(key []byte) *eventv1.SampleReport {
	s := r.current()
	last := &eventv1.StageSample{Stage: r.Stages() - 1, Chunks: s.verified, Checked: s.checked, Draw: s.draw.GetDraw()}
	switch {
	case len(key) > 0 && !r.IsKey(key):
		return nil
	case s.checked == s.verified:
		last.Sampled = s.verified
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
		report.MaxWrongPerMillion = min(report.MaxWrongPerMillion+part.MaxWrongPerMillion, Unbounded)
	}
	return report
}

// sampled returns the number of outputs that precede the first unchecked one in the order of a draw.
func (s *stage) sampled(key Key) (count uint32) {
	first := uint64(math.MaxUint64)
	for n, c := range s.settled() {
		if c.Verified && !c.Checked {
			first = min(first, key.Rank(n))
		}
	}
	for n, c := range s.settled() {
		count += one(c.Verified && c.Checked && key.Rank(n) < first)
	}
	return count
}
