package audit

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A PipelineStory says how well a pipeline was checked. Its JSON form is a documented contract.
type PipelineStory struct {
	PipelineStatement
	// SuspectChunks is the field of that name in the API's Pipeline. It depends on the whole log, so [ExplainPipeline]
	// leaves it to its caller.
	SuspectChunks uint32       `json:"suspect_chunks"`
	Draws         []SampleDraw `json:"draws"`
	// Verified is set if the pipeline's stream was replayed, and compared with its jobs, without a fault.
	Verified    bool           `json:"verified"`
	Evidence    SampleEvidence `json:"evidence"`
	Undecidable uint64         `json:"undecidable"`
	Faults      uint64         `json:"faults"`
	Found       []Divergence   `json:"found"`
	// DroppedJobs is the field of that name in [Evidence]. A statement that rests on such jobs is not verified.
	DroppedJobs uint64 `json:"dropped_jobs,omitzero"`
}

// A PipelineStatement is the claim that a pipeline makes about its output. See [eventv1.SampleReport] for the numbers.
type PipelineStatement struct {
	Pipeline           string `json:"pipeline"`
	State              string `json:"state"`
	Statement          string `json:"statement"`
	Chunks             uint32 `json:"chunks"`
	Sampled            uint32 `json:"sampled"`
	Wrong              uint32 `json:"wrong"`
	CaughtWorkers      uint32 `json:"caught_workers"`
	MaxWrongPerMillion uint32 `json:"max_wrong_per_million"`
}

// StatementOf returns the statement of a pipeline that is "running", "completed", "failed" or
// "cancelled". The report is nil if it has no sample.
func StatementOf(pipeline, state string, r *eventv1.SampleReport) PipelineStatement {
	s := PipelineStatement{
		Pipeline:           pipeline,
		State:              state,
		Wrong:              r.GetWrong(),
		CaughtWorkers:      r.GetCaughtWorkers(),
		MaxWrongPerMillion: sample.Unbounded,
	}
	switch state {
	case "running":
		s.Statement = "no bound holds until the pipeline has completed"
	case "completed":
		s.Statement = sample.Statement(r)
		if r != nil {
			s.Chunks = r.Chunks
			s.Sampled = r.Sampled
			s.MaxWrongPerMillion = r.MaxWrongPerMillion
		}
	default:
		s.Statement = sample.Unfinished(r)
	}
	return s
}

// A SampleDraw is one random order of a stage's chunks.
type SampleDraw struct {
	Stage      uint32 `json:"stage"`
	Draw       uint32 `json:"draw"`
	Commitment string `json:"commitment"` // hexadecimal
	Key        string `json:"key"`        // hexadecimal; empty until it is revealed
}

// ExplainPipeline replays a pipeline's stream, which repeats its draws from the revealed keys, and
// compares its claims with the streams of its jobs. It returns the same errors as [Collect].
func ExplainPipeline(ctx context.Context, log Streams, id string) (*PipelineStory, error) {
	if err := events.CheckEntityID(id); err != nil {
		return nil, err
	}
	return betweenDrops(ctx, log, func(e extent) (*PipelineStory, bool, error) {
		story, err := explainPipeline(ctx, log, id, Options{Workers: 1, extent: e}.withDefaults())
		return story, err == nil && story.Verified, err
	})
}

func explainPipeline(ctx context.Context, log Streams, id string, opts Options) (*PipelineStory, error) {
	replayer := newReplayer(log, opts)
	x := newEvidenceVerifier(log, opts)
	v := newSampleVerifier(x, id)
	x.log.at = math.MaxUint64
	for r, err := range logread.Required(x.log, actors.PipelineAddress(id).Stream()).Records(ctx, events.Span{}) {
		if err == nil {
			err = errors.Join(replayer.process(ctx, &r), x.process(ctx, &r), v.process(ctx, &r))
		}
		if err != nil {
			return nil, fmt.Errorf("pipeline %s: %w", id, err)
		}
	}
	if err := replayer.finish(ctx); err != nil {
		return nil, err
	}
	x.found.merge(replayer.found)
	return &PipelineStory{
		PipelineStatement: v.account.statement(id),
		Draws:             append([]SampleDraw{}, v.account.draws...),
		Verified:          x.found.count == 0 && replayer.undecidable == 0 && x.sum.DroppedJobs == 0,
		DroppedJobs:       x.sum.DroppedJobs,
		Evidence:          x.sum.Samples,
		Undecidable:       replayer.undecidable,
		Faults:            x.found.count,
		Found:             append([]Divergence{}, x.found.kept...),
	}, nil
}

// Lines renders the story as text. See [Tell] about untrusted strings.
func (s *PipelineStory) Lines() []string {
	t := new(storyWriter)
	t.line("Pipeline %s: %s.", s.Pipeline, s.State)
	t.line("Statement: %s.", s.Statement)
	var draws, faults []string
	for _, d := range s.Draws {
		draws = append(draws, fmt.Sprintf("Draw %d, of stage %d: commitment %.16s, key %s.",
			d.Draw, d.Stage+1, d.Commitment, cmp.Or(d.Key, "not revealed")))
	}
	t.list("Draws:", draws)
	for _, d := range s.Found {
		faults = append(faults, d.String())
	}
	t.list(fmt.Sprintf("WRONG in %s:", phrase.Count(int(s.Faults), "place")), faults)
	if !s.Verified {
		t.blankLine()
		if s.DroppedJobs > 0 {
			t.line("The pipeline was deleted, and the events of its jobs were dropped from the log.")
		}
		t.line("The statement is not verified.")
		return t.lines
	}
	t.list("Evidence:", []string{
		"The pipeline's commands were replayed, reproducing exactly the recorded facts.", s.Evidence.String() + ".",
	})
	t.list("Not proven by these records:", []string{
		"That the jobs' own records are sound (see audit replay).",
		"That the referee's results are correct (see audit bundle and audit check --rerun).",
		"That the keys were random and stayed secret, and that the pipeline was told of every caught worker.",
		unprovenLog,
	})
	return t.lines
}

// A pipelineAccount folds a pipeline's facts into its statement. It verifies nothing.
type pipelineAccount struct {
	state  string
	report *eventv1.SampleReport // of the latest closed sample, with later corrections and catches; nil without a sample
	draws  []SampleDraw
}

func (a *pipelineAccount) statement(id string) PipelineStatement {
	return StatementOf(id, a.state, a.report)
}

// apply may retain and modify the fact.
func (a *pipelineAccount) apply(fact events.Fact) {
	switch f := fact.(type) {
	case *eventv1.PipelineSubmitted:
		a.state = "running"
		if f.Spec.GetSample() != nil {
			a.report = &eventv1.SampleReport{MaxWrongPerMillion: sample.Unbounded}
		}
	case *eventv1.PipelineResumed:
		a.state = "running"
	case *eventv1.PipelineCompleted:
		a.state = "completed"
	case *eventv1.PipelineFailed:
		a.state = "failed"
	case *eventv1.PipelineCancelled:
		a.state = "cancelled"
	case *eventv1.SampleDrawn:
		a.reveal(f.LastKey)
		a.draws = append(a.draws, SampleDraw{Stage: f.Stage, Draw: f.Draw, Commitment: hex.EncodeToString(f.Commitment)})
	case *eventv1.SampleClosed:
		a.reveal(f.Key)
		a.report = cmp.Or(f.Report, a.report)
	case *eventv1.WorkersDistrusted:
		if a.report != nil {
			a.report.CaughtWorkers += uint32(len(f.Workers))
		}
	case *eventv1.JobsSettled:
		for _, j := range f.Jobs {
			if a.report != nil && j.GetCorrected() {
				a.report.Wrong++
			}
		}
	}
}

// reveal adds a key to its draw. After a rewind, that need not be the latest one.
func (a *pipelineAccount) reveal(key []byte) {
	if len(key) != len(sample.Key{}) {
		return
	}
	commitment := hex.EncodeToString(sample.Key(key).Commitment())
	for i, d := range slices.Backward(a.draws) {
		if d.Commitment == commitment {
			a.draws[i].Key = hex.EncodeToString(key)
			return
		}
	}
}
