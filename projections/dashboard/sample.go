package dashboard

import (
	"context"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// checksPanel shows how well a pipeline was checked.
type checksPanel struct {
	Statement  string
	Doubtful   bool // the statement has a reservation
	Properties []property
	Caught     richText
}

func newChecksPanel(p *readmodel.Pipeline, v Viewer) checksPanel {
	c := checksPanel{Statement: checksStatement(p), Caught: caughtWorkers(p, v)}
	r := p.Sample
	if r == nil {
		return c
	}
	c.Properties = []property{
		{"Computed by the referee", countCell(r.Checked).withDetail("of " + formatCount(r.Chunks) + " with an output")},
		{"Recomputed by other workers", countCell(r.Recomputed)},
		{"Results replaced", countCell(r.Wrong)},
	}
	if bound := p.Spec.GetSample().GetMaxWrongPerMillion(); bound > 0 {
		c.Properties = append(c.Properties, property{"Requested bound", countCell(bound).withDetail("wrong chunks per million")})
	}
	return c
}

// addLaterFindings gives a completed pipeline the API's statement. The read model has only that at the completion.
func (pg *pipelinePages) addLaterFindings(ctx context.Context, p *readmodel.Pipeline, v *pipelineView) {
	if pg.describe == nil || p.State != operatorv1.PipelineState_PIPELINE_STATE_COMPLETED {
		return
	}
	current, err := pg.describe(ctx, p.ID)
	if err != nil {
		pg.logger.Warn("cannot describe a pipeline", "pipeline", p.ID, "error", err)
		v.Checks.Statement += " Later catches and bans could not be looked up. See the server log for the cause."
		v.Checks.Doubtful = true
		return
	}
	if current.Statement != "" { // A recheck may have started.
		v.Checks.Statement = titleCase(current.Statement) + "."
	}
	if current.SuspectChunks > 0 {
		v.Summary = "The output rests on workers that were caught or banned later, and may be wrong."
		v.Checks.Doubtful = true
	}
}

func checksStatement(p *readmodel.Pipeline) string {
	switch {
	case p.State != operatorv1.PipelineState_PIPELINE_STATE_RUNNING:
		return titleCase(p.Statement()) + "."
	case p.Sample == nil:
		return "This pipeline has no sample, so its result rests on votes alone."
	}
	return "The referee is checking a secret sample. Outputs may still be replaced until the pipeline has completed."
}

func caughtWorkers(p *readmodel.Pipeline, v Viewer) (s richText) {
	separator := "Caught or banned workers: "
	for _, key := range p.Caught {
		w := workerSpan(key)
		if !v.Staff() {
			w.Href = ""
		}
		s = append(s, textSpan{Text: separator}, w)
		separator = ", "
	}
	if more := int(p.Sample.GetCaughtWorkers()) - len(p.Caught); more > 0 {
		s = append(s, textf(" and %s more", formatCount(more)))
	}
	return s
}

// awaitsChecks reports whether all chunks of a running stage are settled, so that only its sample remains.
func awaitsChecks(p *readmodel.PipelineRow) bool {
	return p.Sample != nil && p.Chunks > 0 && p.Settled == p.Chunks && !p.MoreChunks
}

// checkNotes explains a job's part in the checks of pipelines. It reads the log, because the read
// model does not store the checks that confirm a verdict.
func (pg *jobPages) checkNotes(ctx context.Context, j *readmodel.Job) (notes []richText, err error) {
	if j.Spec.GetRecomputation() > 0 {
		notes = append(notes, richText{textf("This job computes its chunk again, because a worker that had computed it was caught or banned.")})
	}
	records, err := pg.log.readBack(ctx, actors.JobAddress(j.ID).Stream(), maxHistory)
	if err != nil {
		return nil, err
	}
	if note := describeCheck(records); note != "" {
		notes = append(notes, richText{{Text: note}})
	}
	if j.Spec.GetSampling() == eventv1.Sampling_SAMPLING_UNSPECIFIED || j.State == operatorv1.JobState_JOB_STATE_OPEN {
		return notes, nil
	}
	chunks, err := pg.model.Chunks(ctx, j.Pipeline, j.Stage, j.Chunk, 1)
	if err != nil && !errors.Is(err, readmodel.ErrNotFound) {
		return nil, err
	}
	if len(chunks) == 1 && chunks[0].Job != j.ID {
		notes = append(notes, richText{textf("The pipeline takes this chunk from another job: "), jobSpan(chunks[0].Job), textf(".")})
	}
	return notes, nil
}

// describeCheck describes the latest check for a sample, or of a failure, in a job's current round.
// It returns "" if there is none.
func describeCheck(records []decodedRecord) (note string) {
	var reason string // for the pending request, if that is such a check
	for _, r := range records {
		switch f := r.Fact.(type) {
		case *eventv1.JobRequeued:
			note = ""
		case *eventv1.RefereeRequested:
			reason = ""
			if f.Sample != "" {
				reason = "The job was selected for the sample of a pipeline."
			} else if f.Failure {
				reason = "The workers agreed that the module fails, which the referee checks before it is accepted."
				note = reason
			}
		case *eventv1.RefereeDecided:
			if reason != "" {
				note = fmt.Sprintf("%s The referee %s.", reason, checkOutcome(f))
			}
		}
	}
	return note
}

func checkOutcome(f *eventv1.RefereeDecided) string {
	switch {
	case f.Outcome != eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED:
		return "could not compute the chunk, so the votes stand"
	case f.Refutes:
		return "found that the workers' result was wrong"
	}
	return "confirmed the result"
}
