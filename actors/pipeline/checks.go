package pipeline

import (
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// checks is the state of a pipeline's sample, with the commands and facts that concern nothing else. It has no
// stages if the pipeline has no sample.
type checks struct{ sample.Run }

// decideDraw records the commitment to the key of the next draw. stage is the pipeline's current stage.
func (ch *checks) decideDraw(c *eventv1.DrawSample, stage uint32) (actors.Decision, error) {
	switch {
	case c.Stage != stage || c.Draw != ch.Draws()+1:
		return actors.Decision{}, nil
	case len(c.Commitment) != sha256.Size:
		return actors.Decision{}, malformed("commitment: want %d bytes, got %d", sha256.Size, len(c.Commitment))
	case len(c.LastKey) > 0 && !ch.IsKey(c.LastKey):
		return actors.Decision{}, malformed("last_key: does not match the commitment of the previous draw")
	}
	return decideFact(&eventv1.SampleDrawn{
		Stage:      c.Stage,
		Draw:       c.Draw,
		Commitment: c.Commitment,
		LastKey:    c.LastKey,
	}), nil
}

// decideDistrust records those of the command's workers that are not distrusted yet.
func (ch *checks) decideDistrust(c *eventv1.DistrustWorkers) (actors.Decision, error) {
	if slices.ContainsFunc(c.Workers, func(key []byte) bool { return len(key) != ed25519.PublicKeySize }) {
		return actors.Decision{}, malformed("workers: want keys of %d bytes", ed25519.PublicKeySize)
	}
	workers := slices.DeleteFunc(slices.Clone(c.Workers), ch.Distrusts)
	if len(workers) == 0 {
		return actors.Decision{}, nil
	}
	return decideFact(&eventv1.WorkersDistrusted{Workers: workers}), nil
}

// decideRecompute gives distrusted chunks to new jobs, unless they already have one that is open.
func (ch *checks) decideRecompute(c *eventv1.RecomputeChunks) actors.Decision {
	chunks := slices.Compact(slices.Sorted(slices.Values(c.Chunks)))
	chunks = slices.DeleteFunc(chunks, func(n uint32) bool {
		chunk := ch.Chunk(c.Stage, n)
		return !ch.Distrusted(chunk) || chunk.History().Next != ""
	})
	if len(chunks) == 0 {
		return actors.Decision{}
	}
	return decideFact(&eventv1.RecomputationStarted{Stage: c.Stage, Chunks: chunks})
}

// hasSubject reports whether the stage of a fact has started, and its chunks are settled.
func (ch *checks) hasSubject(fact events.Fact) bool {
	var stage uint32
	if f, ok := fact.(interface{ GetStage() uint32 }); ok {
		stage = f.GetStage()
	}
	var chunks []uint32
	switch f := fact.(type) {
	case interface{ GetChunks() []uint32 }:
		chunks = f.GetChunks()
	case *eventv1.RecomputationEnded:
		chunks = slices.Clone(f.Undecided)
		for _, j := range f.Jobs {
			chunks = append(chunks, j.GetChunk())
		}
	case *eventv1.SampleClosed:
		if uint32(len(f.Report.GetStages())) <= stage {
			return false
		}
	}
	unsettled := func(n uint32) bool { return !ch.Chunk(stage, n).Settled }
	return stage < ch.Stages() && !slices.ContainsFunc(chunks, unsettled)
}

// apply applies a fact for which hasSubject is true. It leaves the chunks' records to the caller.
func (ch *checks) apply(fact events.Fact) {
	switch f := fact.(type) {
	case *eventv1.SampleDrawn:
		ch.Draw(f)
	case *eventv1.WorkersDistrusted:
		ch.Distrust(f.Workers)
	case *eventv1.CheckDeferred:
		ch.Defer(f.Stage)
	case *eventv1.SampleClosed:
		ch.Close(f.Stage, cmp.Or(f.Report.Stages[f.Stage], new(eventv1.StageSample)))
	}
}

// openJobs returns the jobs of the open recomputations from a stage on.
func (ch *checks) openJobs(from uint32) []string {
	var jobs []string
	for stage := from; stage < ch.Stages(); stage++ {
		for _, n := range ch.Recomputing(stage) {
			jobs = append(jobs, ch.Chunk(stage, n).History().Next)
		}
	}
	return jobs
}
