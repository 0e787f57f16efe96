package job

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file has a job's part in the sample of its pipeline; see package sample.

const whySampled = "it is in the sample of a pipeline"

// isSampled reports whether a job belongs to a pipeline with a sample.
func isSampled(spec *eventv1.JobSpec) bool {
	return spec.GetSampling() != eventv1.Sampling_SAMPLING_UNSPECIFIED
}

// Checked reports whether the referee has computed the job's outcome, which then depends on no worker.
func (s *State) Checked() bool {
	return s.referee.confirmed || s.Phase == Verified && s.recomputed()
}

// reviewWithRuling records a check for a pipeline's sample. The referee has already computed the
// chunk, so the request and the finding are one decision. They replace any outstanding review.
func (s State) reviewWithRuling(c *eventv1.ReviewJob, atUs int64) (actors.Decision, error) {
	switch {
	case events.CheckEntityID(c.Sample) != nil || c.Lie != "" || len(c.Spots) > 0 || c.Outvoted:
		return actors.Decision{}, malformed("sample: must be the id of a pipeline, and cannot be combined with lie, spots or outvoted")
	case c.Ruling.GetOutcome() != eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED:
		return actors.Decision{}, malformed("ruling: must be the result of a whole run")
	case s.Phase != Verified || s.Checked():
		return actors.Decision{}, nil
	}
	request := &eventv1.RefereeRequested{
		Why:    whySampled,
		Again:  true,
		Sample: c.Sample,
		Whole:  len(s.Refuted) > 0,
	}
	s.applyRequest(request)
	d, err := s.recordReferee(c.Ruling, atUs)
	if err != nil {
		return actors.Decision{}, err
	}
	d.Facts = slices.Insert(d.Facts, 0, events.Fact(request))
	return d, nil
}

// RecordsRuling reports whether the job would record the result of a check for a sample.
func (s *State) RecordsRuling(r *eventv1.RecordReferee) bool {
	votedFailure := s.DeadLetter.GetReason() == eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED && !s.referee.reviewed
	return s.Deleted == nil && (s.Phase == Verified && !s.Checked() || votedFailure && succeeds(r))
}

// reviewFailure counts a false failure against the workers that have voted for it. The job stays a dead letter, because
// the pipeline takes the output from its own record of the check.
func (s State) reviewFailure(c *eventv1.ReviewJob) (actors.Decision, error) {
	r := c.Ruling
	if err := checkReferee(r); err != nil {
		return actors.Decision{}, err
	}
	if !s.RecordsRuling(r) {
		return actors.Decision{}, nil
	}
	request := &eventv1.RefereeRequested{Why: whySampled, Again: true, Sample: c.Sample}
	finding := &eventv1.RefereeDecided{Outcome: r.Outcome, Status: r.Status, Output: r.Output, Fuel: r.Fuel, Refutes: true, Again: true}
	finding.Caught = s.round().workers(s.round().refutedBy(finding))
	return actors.Decision{Facts: []events.Fact{request, finding}}, nil
}

// checksFailures reports whether the referee is asked before the votes make the job a dead letter.
// One dead letter fails a pipeline, so colluders could otherwise end it before its sample finds them.
// A segment that runs out of fuel is only repeated with more, and its chunk's job asks if that is impossible.
// That job also asks about the failure of any segment but the first, so a long one is not computed twice for it.
func (b ballot) checksFailures(status eventv1.ResultStatus) bool {
	overrun := b.spec.Segment != nil && status == eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL
	leftToChunk := b.spec.Segment.GetIndex() > 0 && b.spec.Segment.GetSaveIntervalFuel() > 0 // Rules 7 lack that field.
	return isSampled(b.spec) && !overrun && !leftToChunk && mayAskReferee(b.policy)
}

// addVoters completes a report with the workers on which the outcome depends.
func (s *State) addVoters(report *eventv1.SettledJob) {
	agreeing := s.Verdict.GetAgreeing()
	outvoted := s.Verdict.GetContradicted()
	if s.DeadLetter != nil {
		agreeing = s.DeadLetter.Agreeing
		outvoted = s.DeadLetter.Contradicted
	}
	report.Checked = s.Checked()
	report.Voters = chunkstate.EncodeVoters(append(s.round().workers(agreeing), s.Chain().Voters()...))
	report.Dissenters = chunkstate.EncodeVoters(s.round().workers(outvoted))
}
