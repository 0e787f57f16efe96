package main

import (
	"encoding/binary"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/verification/ringer"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/cmd/internal/collusion"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	settleUs = 20_000  // the time for which the outcomes of jobs are batched
	upkeepUs = 250_000 // the interval at which the window is resized and slots are abandoned
	// A run ends when nothing has been computed for maxIdleUs, which outlasts the first two quarantines.
	maxIdleUs = 1500_000_000
	// maxTasksPerChunk ends a run that stays busy without making progress.
	maxTasksPerChunk = 200
)

var thePipeline = actors.PipelineAddress(events.DeriveEntityID([]byte("sim")))

// A pipelineRun is one pipeline of one stage under the default policy, from its submission to its statement.
type pipelineRun struct {
	*host
	setup   runSetup
	policy  *eventv1.Policy
	ringers *ringer.Key
	workers *volunteers
	referee *referee
	sampler *sampler

	outcomes []*eventv1.SettledJob // those that the pipeline has not received yet
	activeUs int64                 // the time of the latest fact of a job
	result   runResult
}

// A runResult describes a run that has ended.
type runResult struct {
	phase         pipeline.Phase        // Running if the workers were quarantined
	report        *eventv1.SampleReport // nil unless the pipeline has completed
	wrong         int                   // chunks in the output
	jobs, held    int                   // all jobs of the pipeline, and those that were the colluders' alone
	workerRuns    int
	refereeRuns   int
	settledUs, us int64 // when every chunk had its first outcome, and when the run ended
}

// simulateRun runs a pipeline. The attackers expect it to state the given bound.
func simulateRun(s runSetup, expected uint32, seed uint64) (runResult, error) {
	secret := binary.BigEndian.AppendUint64(nil, seed)
	r := &pipelineRun{setup: s, policy: policy.Default(), ringers: ringer.NewKey(secret)}
	r.host = newHost(r, seed)
	party := collusion.NewParty(s.strategy, collusion.Target{Chunks: s.chunks, Replicas: s.redundancy, Bound: expected})
	r.workers = newVolunteers(r.host, s, party)
	r.workers.connectAll()
	r.referee = newReferee(r.host, s, time.Duration(r.policy.RefereeCpuMsPerMinute)*time.Millisecond)
	r.require(thePipeline, &eventv1.Command{Kind: &eventv1.Command_SubmitPipeline{SubmitPipeline: &eventv1.SubmitPipeline{Spec: r.spec()}}})
	if r.err != nil {
		return runResult{}, r.err
	}
	r.sampler = newSampler(r.host, r.referee, secret)
	r.watchStragglers()
	r.every(upkeepUs, r.resizeWindow)
	r.every(upkeepUs, r.abandonSlots)
	for r.err == nil && r.pipeline().Phase == pipeline.Running && r.nowUs-r.activeUs < maxIdleUs {
		r.step()
		if r.workers.delivered > maxTasksPerChunk*s.chunks {
			r.err = fmt.Errorf("the run has not ended after %d tasks", r.workers.delivered)
		}
	}
	r.result.held = party.HeldJobs()
	return r.finish()
}

func (h *host) pipeline() *pipeline.State { return h.entities[thePipeline].Look().(*pipeline.State) }

func (r *pipelineRun) spec() *eventv1.PipelineSpec {
	stage := &eventv1.StageSpec{Template: proto.CloneOf(work), Policy: proto.CloneOf(r.policy.Standard)}
	stage.Template.Input = nil
	stage.Template.FuelLimit = fuelMs
	stage.Policy.Redundancy = uint32(r.setup.redundancy)
	stage.Policy.Margin = uint32(r.setup.redundancy)
	return &eventv1.PipelineSpec{
		Stages:       []*eventv1.StageSpec{stage},
		Manifest:     right,
		Chunks:       uint32(r.setup.chunks),
		PrefixedJobs: true,
		NoReuse:      true,
		Sample:       &eventv1.SampleSpec{MaxWrongPerMillion: r.setup.bound, CoversOmissions: true},
	}
}

func (r *pipelineRun) finish() (runResult, error) {
	p := r.pipeline()
	if r.err == nil && p.Phase == pipeline.Running && (r.match.Serves("") || p.Settled == p.Chunks) {
		r.err = fmt.Errorf("the run has stalled with %d of %d chunks settled", p.Settled, p.Chunks)
	}
	r.result.phase = p.Phase
	r.result.us = r.nowUs
	r.result.workerRuns = r.workers.runs
	r.result.refereeRuns = r.referee.runs
	for chunk := range p.Chunks {
		if !proto.Equal(p.Results.Output(chunk), right) {
			r.result.wrong++
		}
	}
	return r.result, r.err
}

func (r *pipelineRun) observe(from actors.Address, fact events.Fact) {
	switch from.Room {
	case actors.WorkerType:
		r.workers.observe(from, fact)
	case actors.JobType:
		r.activeUs = r.nowUs
	}
	switch f := fact.(type) {
	case *eventv1.RefereeDecided:
		r.sampler.planner.Catch(f.Caught)
		r.workers.noticeCatch(f.Caught)
	case *eventv1.TaskVerified:
		if f.Basis == eventv1.VerdictBasis_VERDICT_BASIS_QUORUM && r.ringers.Chooses(from.ID, r.policy.RingerPerMillion) {
			r.issueRinger(from.ID)
		}
	case *eventv1.JobsSettled:
		if p := r.pipeline(); p.Settled == p.Chunks && r.result.settledUs == 0 {
			r.result.settledUs = r.nowUs
		}
	case *eventv1.SampleClosed:
		r.result.report = f.Report
	}
}

func (r *pipelineRun) perform(effect actors.Effect) {
	switch e := effect.(type) {
	case actors.Deliver:
		if !e.Restored {
			r.workers.deliver(e.Task)
		}
	case actors.Recall:
		r.workers.recall(e)
	case actors.CountWork:
		r.workers.count(e)
	case actors.Referee:
		r.referee.request(e)
	case actors.SubmitChunks:
		r.submitChunks(e)
	case actors.RecomputeChunks:
		for _, again := range e.Jobs {
			r.submit(again.Job, sample.RecomputationSpec(e, again, r.job(again.Original).Spec), e.Work.Policy)
		}
	case actors.CancelJobs:
		for _, id := range e.Jobs {
			r.tell(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: "pipeline", Reason: e.Reason}}})
		}
	case actors.CancelChunks: // The pipeline has failed, which ends the simulation.
	case actors.SettleChunk:
		r.batchOutcome(e.Job)
	case actors.DeliverCorrection:
		r.schedule(0, func() { r.deliverCorrection(e) })
	default:
		r.err = fmt.Errorf("the simulator cannot perform %T", effect)
	}
}

func (r *pipelineRun) submitChunks(e actors.SubmitChunks) {
	for chunk := e.From; chunk < e.To; chunk++ {
		spec := proto.CloneOf(e.Work.Template)
		spec.Input = work.Input
		spec.Pipeline = e.Pipeline
		spec.Chunk = chunk
		spec.Sampling = sample.Mode(e.Spec)
		r.submit(pipeline.ChunkJobID(e.Pipeline, true, e.Stage, chunk), spec, e.Work.Policy)
	}
}

func (r *pipelineRun) submit(id string, spec *eventv1.JobSpec, rules *eventv1.JobPolicy) {
	r.result.jobs++
	r.schedule(0, func() {
		r.require(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: spec, Policy: rules}}})
	})
}

func (r *pipelineRun) issueRinger(original string) {
	if !ringer.Fits(r.job(original)) {
		return
	}
	again, err := r.ringers.Of(r.job(original), r.policy)
	if err != nil {
		r.err = err
		return
	}
	r.tell(actors.JobAddress(again.ID), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: again.Submit}})
}

func (r *pipelineRun) batchOutcome(outcome *eventv1.SettledJob) {
	r.outcomes = append(r.outcomes, outcome)
	if len(r.outcomes) > 1 {
		return
	}
	r.schedule(settleUs, func() {
		batch := r.outcomes
		r.outcomes = nil
		r.settle(batch...)
	})
}

func (r *pipelineRun) deliverCorrection(e actors.DeliverCorrection) {
	for _, report := range e.Reports {
		r.settle(report.Job)
	}
	confirm := &eventv1.ConfirmCorrection{Round: e.Round}
	r.require(actors.JobAddress(e.Job), &eventv1.Command{Kind: &eventv1.Command_ConfirmCorrection{ConfirmCorrection: confirm}})
}

func (r *pipelineRun) settle(outcomes ...*eventv1.SettledJob) {
	r.require(thePipeline, &eventv1.Command{Kind: &eventv1.Command_SettleJobs{SettleJobs: &eventv1.SettleJobs{Jobs: outcomes}}})
	r.sampler.advance()
}

// resizeWindow follows the rule of the real host for a single pipeline.
func (r *pipelineRun) resizeWindow() {
	p := r.pipeline()
	if !p.Unsubmitted() {
		return
	}
	stats := r.match.Stats()
	credits := stats.InFlight + min(r.match.Reserved(), stats.InFlight)*r.setup.redundancy
	for _, tier := range stats.Tiers {
		credits += tier.FreeCredits
	}
	window := pipeline.WindowFor(p.Window, credits, r.setup.redundancy, pipeline.MaxWindow)
	r.require(thePipeline, &eventv1.Command{Kind: &eventv1.Command_ChangeWindow{ChangeWindow: &eventv1.ChangeWindow{Window: window}}})
}

// abandonSlots leaves the jobs for which no worker is eligible to the referee, as far as its queue has capacity.
func (r *pipelineRun) abandonSlots() {
	if len(r.open) == 0 {
		return
	}
	slots := r.match.Abandoned(r.nowUs, policy.NoWorkerTimeout(r.policy))
	for _, slot := range slots[:min(len(slots), maxDisputes-len(r.referee.disputes))] {
		r.match.Abandon(slot)
		abandon := &eventv1.AbandonSlot{Reason: eventv1.SlotFailure_SLOT_FAILURE_NO_ELIGIBLE_WORKER}
		r.tell(actors.SlotAddress(slot.Job, slot.Number), &eventv1.Command{Kind: &eventv1.Command_AbandonSlot{AbandonSlot: abandon}})
	}
}
