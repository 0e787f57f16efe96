package audit

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxStatements is the number of pipelines whose statements a report lists.
const maxStatements = 20

// maxJobRecords allows for a record and a confirmation of each segment.
const maxJobRecords = MaxCaseRecords + 2*segment.MaxSegments

// SampleEvidence counts the claims of pipelines that an audit has examined.
type SampleEvidence struct {
	Pipelines  uint64 `json:"pipelines"`  // pipelines with a sample
	Draws      uint64 `json:"draws"`      // closed samples whose order the replay derives from the revealed key
	Outcomes   uint64 `json:"outcomes"`   // outcomes whose output and voters were compared with the job's verdict
	Checks     uint64 `json:"checks"`     // checks that were compared with the referee's result in the job
	Unrecorded uint64 `json:"unrecorded"` // checks that the job could not record, because it was deleted or a dead letter
}

// String describes the counts.
func (e SampleEvidence) String() string {
	s := fmt.Sprintf("%s repeated; %s and %s compared with their jobs",
		phrase.Count(int(e.Draws), "draw"), phrase.Count(int(e.Outcomes), "outcome"), phrase.Count(int(e.Checks), "check"))
	if e.Unrecorded > 0 {
		s += fmt.Sprintf("; no record of %s of deleted jobs or dead letters", phrase.Count(int(e.Unrecorded), "check"))
	}
	return s
}

// verifySamples compares the claims of the pipelines that have a sample with their jobs, and adds
// their statements to the report. It holds the chunks of one pipeline at a time.
func verifySamples(ctx context.Context, log Streams, opts Options, report *Report, found *findings) error {
	begun := time.Now()
	x := newEvidenceVerifier(log, opts)
	for _, p := range opts.sampled.pipelines {
		id := p.id
		v := newSampleVerifier(x, id)
		x.log.at = p.submitted
		for r, err := range logread.Deletable(x.log, actors.PipelineAddress(id).Stream()).Records(ctx, events.Span{}) {
			if err == nil {
				err = v.process(ctx, &r)
			}
			if err != nil {
				return fmt.Errorf("pipeline %s: %w", id, err)
			}
		}
		if v.account.report != nil {
			report.Statements = append(report.Statements, v.account.statement(id))
			report.Statements = report.Statements[max(len(report.Statements)-maxStatements, 0):]
		}
	}
	report.Evidence.DroppedJobs += x.sum.DroppedJobs
	report.Evidence.Samples = x.sum.Samples
	report.Evidence.Seconds += time.Since(begun).Seconds()
	found.merge(x.found)
	return nil
}

// sampledPipelines lists the pipelines that have a sample, in the order of the log.
type sampledPipelines struct {
	all       bool // It also lists the others, to verify that their jobs were not dropped.
	pipelines []submittedPipeline
}

type submittedPipeline struct {
	id        string
	submitted events.Position
}

func (p *sampledPipelines) observe(r *events.Record) {
	id, ok := strings.CutPrefix(r.Stream, actors.PipelineType+"-")
	if !ok || r.Rev != 0 {
		return
	}
	fact, _ := events.Decode(*r) // The replay reports a malformed record.
	if f, ok := fact.(*eventv1.PipelineSubmitted); ok && (p.all || f.GetSpec().GetSample() != nil) {
		p.pipelines = append(p.pipelines, submittedPipeline{id: strings.Clone(id), submitted: r.Pos})
	}
}

// A sampleVerifier checks the values that one pipeline's decisions took on trust: the workers on which
// each outcome rests, and the chunks that the referee has computed.
type sampleVerifier struct {
	x        *evidenceVerifier
	id       string
	prefixed bool
	account  pipelineAccount
	// stages holds the settled chunks of each stage. After a rewind, StageStarted discards the old ones.
	stages map[uint32]map[uint32]chunkClaim
}

// A chunkClaim is the outcome that a pipeline has recorded for a chunk.
type chunkClaim struct {
	job      string
	previous string // the job that a recomputation has replaced; the referee may have computed that one
	output   string // SHA-256; empty for a failure
}

func newSampleVerifier(x *evidenceVerifier, id string) *sampleVerifier {
	return &sampleVerifier{x: x, id: id, stages: map[uint32]map[uint32]chunkClaim{}}
}

// process takes the pipeline's records in order.
func (v *sampleVerifier) process(ctx context.Context, r *events.Record) error {
	fact, err := events.Decode(*r)
	if err != nil {
		return nil // The replay reports a malformed record.
	}
	v.x.log.at = r.Pos
	v.account.apply(fact)
	if f, ok := fact.(*eventv1.PipelineSubmitted); ok {
		v.prefixed = f.Spec.GetPrefixedJobs()
	}
	if v.account.report == nil {
		return v.verifyJobsRemain(ctx, r, fact)
	}
	switch f := fact.(type) {
	case *eventv1.PipelineSubmitted:
		v.x.sum.Samples.Pipelines++
	case *eventv1.StageStarted:
		v.stages[f.Stage] = map[uint32]chunkClaim{}
	case *eventv1.JobsSettled:
		return v.settle(ctx, r, f.Stage, f.Jobs)
	case *eventv1.RecomputationEnded:
		return v.settle(ctx, r, f.Stage, f.Jobs)
	case *eventv1.ChunksChecked:
		for _, n := range f.Chunks {
			if err := v.verifyCheckedChunk(ctx, r, n, v.stages[f.Stage][n]); err != nil {
				return err
			}
		}
	case *eventv1.SampleClosed:
		if len(f.Key) > 0 {
			v.x.sum.Samples.Draws++
		}
	}
	return nil
}

// verifyJobsRemain checks that the jobs of a pipeline without a sample were not dropped too early.
func (v *sampleVerifier) verifyJobsRemain(ctx context.Context, r *events.Record, fact events.Fact) error {
	settled, _ := fact.(*eventv1.JobsSettled)
	for _, j := range settled.GetJobs() {
		if !j.GetVerified() || j.Reused != "" { // A chunk can fail without a job, and verifyReuses checks the latter.
			continue
		}
		job := chunkstate.IDs{Pipeline: v.id, Prefixed: v.prefixed}.Of(settled.Stage, j)
		lacks, err := v.x.lacksJob(ctx, r, job)
		dropped := false
		if lacks && err == nil {
			dropped, err = v.x.wasDropped(ctx, r, v.id, job)
		}
		if err != nil {
			return err
		}
		if lacks && !dropped {
			v.x.found.add(r, Dropped, "job %s of chunk %d is missing, although the pipeline was not deleted before the horizon", job, j.Chunk)
		}
	}
	return nil
}

func (v *sampleVerifier) verifyCheckedChunk(ctx context.Context, r *events.Record, chunk uint32, c chunkClaim) error {
	if dropped, err := v.x.wasDropped(ctx, r, v.id, c.job); dropped || err != nil {
		return err
	}
	job, err := v.readJob(ctx, c.job, r.Pos)
	if err != nil {
		return err
	}
	return v.verifyCheck(ctx, r, chunk, c, job)
}

func (v *sampleVerifier) settle(ctx context.Context, r *events.Record, stage uint32, jobs []*eventv1.SettledJob) error {
	chunks := v.stages[stage]
	if chunks == nil {
		v.x.found.add(r, Sample, "stage %d has outcomes, but has not started", stage)
		return nil
	}
	for _, j := range jobs {
		c := chunks[j.Chunk]
		if j.Recomputation > 0 {
			c.previous = c.job
		}
		c.job = chunkstate.IDs{Pipeline: v.id, Prefixed: v.prefixed}.Of(stage, j)
		c.output = string(j.Output.GetSha256())
		chunks[j.Chunk] = c
		if err := v.verifyOutcome(ctx, r, stage, j, c); err != nil {
			return err
		}
	}
	return nil
}

func (v *sampleVerifier) verifyOutcome(
	ctx context.Context, r *events.Record, stage uint32, j *eventv1.SettledJob, c chunkClaim,
) error {
	if !j.Verified && !j.Checked && j.Reason != eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED {
		return nil // The job has no result, so nothing rests on a worker.
	}
	if dropped, err := v.x.wasDropped(ctx, r, v.id, c.job); dropped || err != nil {
		return err
	}
	job, err := v.readJob(ctx, c.job, r.Pos)
	if err != nil {
		return err
	}
	// verifyReuses checks that a reused job has granted its verdict to this chunk.
	if j.Reused == "" && (job.spec.GetPipeline() != v.id || job.spec.GetStage() != stage ||
		job.spec.GetChunk() != j.Chunk) {
		v.x.found.add(r, Sample, "chunk %d has the outcome of job %s, which was not submitted for it", j.Chunk, c.job)
		return nil
	}
	if j.Checked {
		return v.verifyCheck(ctx, r, j.Chunk, c, job)
	}
	v.x.sum.Samples.Outcomes++
	if !slices.Contains(job.verdicts, votedOutcome{output: c.output, voters: string(j.Voters)}) {
		v.x.found.add(r, Sample, "the output and the voters of chunk %d are not those of a verdict of job %s", j.Chunk, c.job)
	}
	return nil
}

// verifyCheck checks that the referee has computed a chunk, and got the outcome that the pipeline has.
// job holds the results of c.job.
func (v *sampleVerifier) verifyCheck(
	ctx context.Context, r *events.Record, chunk uint32, c chunkClaim, job *jobOutcomes,
) error {
	if dropped, err := v.x.wasDropped(ctx, r, v.id, c.previous); dropped || err != nil {
		return err
	}
	previous, err := v.readJob(ctx, c.previous, r.Pos)
	if err != nil {
		return err
	}
	rulings := slices.Concat(job.rulings, previous.rulings)
	switch {
	case slices.Contains(rulings, c.output):
		v.x.sum.Samples.Checks++
	case len(rulings) > 0:
		v.x.found.add(r, Sample, "chunk %d counts as checked, but the referee got another outcome in job %s", chunk, c.job)
	case job.recordsNoChecks || previous.recordsNoChecks:
		v.x.sum.Samples.Unrecorded++
	default:
		v.x.found.add(r, Sample, "chunk %d counts as checked, but job %s has no result of the referee", chunk, c.job)
	}
	return nil
}

// jobOutcomes holds the results in a job's stream. Outputs have the form of chunkClaim.output.
type jobOutcomes struct {
	spec            *eventv1.JobSpec
	workers         map[uint32][]byte // by slot
	chain           segment.Chain
	verdicts        []votedOutcome
	rulings         []string // the outputs of the referee's whole runs
	recordsNoChecks bool     // the job was deleted or cancelled, or has been a dead letter
}

type votedOutcome struct{ output, voters string }

// readJob reads a job's stream up to a position, so that a later deletion excuses no missing check. An
// old EventStoreDB server reports no positions, and the whole stream is then read.
func (v *sampleVerifier) readJob(ctx context.Context, id string, upTo events.Position) (*jobOutcomes, error) {
	job := &jobOutcomes{workers: map[uint32][]byte{}}
	if events.CheckEntityID(id) != nil {
		return job, nil
	}
	for e, err := range logread.Deletable(v.x.log, jobPrefix+id).Entries(ctx, events.Span{Limit: maxJobRecords}) {
		if err != nil {
			return nil, fmt.Errorf("read job %s: %w", id, err)
		}
		if e.Pos > upTo {
			break
		}
		if e.Fact != nil {
			job.apply(e.Fact)
		}
	}
	return job, nil
}

func (j *jobOutcomes) apply(fact events.Fact) {
	j.chain = j.chain.Apply(fact)
	switch f := fact.(type) {
	case *eventv1.JobSubmitted:
		j.spec = f.Spec
	case *eventv1.ReplicaReturned:
		j.workers[f.Slot] = f.Worker
	case *eventv1.TaskVerified:
		j.addVerdict(f.Output, f.Agreeing)
	case *eventv1.JobDeadLettered:
		j.addVerdict(nil, f.Agreeing)
		j.recordsNoChecks = true
	case *eventv1.SegmentsDropped:
		if j.recordsNoChecks { // A dead letter repeats its report with the remaining voters.
			j.addVerdict(nil, nil)
		}
	case *eventv1.ContentDeleted, *eventv1.JobCancelled:
		j.recordsNoChecks = true
	case *eventv1.RefereeDecided:
		switch {
		case f.Outcome != eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED:
		case f.Status == eventv1.ResultStatus_RESULT_STATUS_OK && f.Misfit == 0:
			j.rulings = append(j.rulings, string(f.Output.GetSha256()))
		default:
			j.rulings = append(j.rulings, "")
		}
	}
}

func (j *jobOutcomes) addVerdict(output *eventv1.BlobRef, agreeing []uint32) {
	voters := j.chain.Voters()
	for _, slot := range agreeing {
		voters = append(voters, j.workers[slot])
	}
	j.verdicts = append(j.verdicts, votedOutcome{
		output: string(output.GetSha256()),
		voters: string(chunkstate.EncodeVoters(voters)),
	})
}
