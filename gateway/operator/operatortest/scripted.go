package operatortest

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file lets a test write the facts of a pipeline that the operator API serves. The test thus decides
// exactly when, during a download, an output is corrected or a stage is discarded.

// ScriptedID is the ID of every Pipeline.
const ScriptedID = "01k9x2aaaaaaaaaaaaaaaaaaaa"

// A ScriptedPipeline is a running pipeline of the tenant alice, with a sample, in a world of its own.
type ScriptedPipeline struct {
	World *World

	t       testing.TB
	notify  func(actors.Address, []events.Fact) // the API's observer
	appends byte
}

// observed passes the API's observer to a Pipeline.
type observed struct {
	operator.Orchestrator
	p *ScriptedPipeline
}

func (o observed) Observe(fn func(actors.Address, []events.Fact)) (stop func()) {
	o.p.notify = fn
	return o.Orchestrator.Observe(fn)
}

// StartScripted records the submission of a pipeline. Its chunks have no origins.
func StartScripted(t testing.TB, cfg operator.Config, stages int, chunks uint32) *ScriptedPipeline {
	p := &ScriptedPipeline{t: t}
	p.World = StartWith(t, cfg, func(d *operator.Deps) { d.Orchestrator = observed{Orchestrator: d.Orchestrator, p: p} })
	spec := &eventv1.PipelineSpec{Tenant: "alice", Chunks: chunks, PrefixedJobs: true, Sample: new(eventv1.SampleSpec)}
	for range stages {
		spec.Stages = append(spec.Stages, new(eventv1.StageSpec))
	}
	p.Record(&eventv1.PipelineSubmitted{Spec: spec}, &eventv1.StageStarted{Chunks: chunks, Manifest: p.store("")})
	return p
}

// Record appends facts as one decision.
func (p *ScriptedPipeline) Record(facts ...events.Fact) {
	p.t.Helper()
	p.appends++
	drafts, err := events.Encode(events.Origin{ID: events.CommandID{1, p.appends}}, facts)
	if err == nil {
		_, err = p.World.Log.Append(p.t.Context(), actors.PipelineAddress(ScriptedID).Stream(), events.Any, drafts...)
	}
	if err != nil {
		p.t.Fatal(err)
	}
	p.notify(actors.PipelineAddress(ScriptedID), facts)
}

func (p *ScriptedPipeline) store(text string) *eventv1.BlobRef {
	ref, err := p.World.Blobs.Put(p.t.Context(), []byte(text))
	if err != nil {
		p.t.Fatal(err)
	}
	return &eventv1.BlobRef{Sha256: ref.Sum[:], Size: ref.Size}
}

// Settled returns the fact with the outputs of consecutive chunks. An empty output stands for a failure.
func (p *ScriptedPipeline) Settled(stage, first uint32, outputs ...string) *eventv1.JobsSettled {
	f := &eventv1.JobsSettled{Stage: stage}
	for i, text := range outputs {
		j := &eventv1.SettledJob{Chunk: first + uint32(i), Verified: text != ""}
		if j.Verified {
			j.Output = p.store(text)
		}
		f.Jobs = append(f.Jobs, j)
	}
	return f
}

// Corrected is like Settled for corrections by the referee.
func (p *ScriptedPipeline) Corrected(stage, first uint32, outputs ...string) *eventv1.JobsSettled {
	f := p.Settled(stage, first, outputs...)
	for _, j := range f.Jobs {
		j.Corrected = true
		j.Checked = true
	}
	return f
}

// NextStage completes the stage before the given one, and starts that.
func (p *ScriptedPipeline) NextStage(stage, chunks uint32) {
	p.Record(&eventv1.StageCompleted{Stage: stage - 1}, &eventv1.StageStarted{Stage: stage, Chunks: chunks})
}
