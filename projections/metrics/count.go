package metrics

import (
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// decodedTypes lists the fact types whose fields the metrics need. Other facts are counted by type
// without decoding.
var decodedTypes = map[string]bool{
	"JobSubmitted": true, "TaskVerified": true, "JobDeadLettered": true, "RefereeDecided": true, "ResultReturned": true,
	"ResultRejected": true, "AssignmentStripped": true, "WorkerAdmitted": true, "AdmissionRejected": true,
	"ChallengePassed": true, "ChallengeFailed": true, "RefereeRequested": true, "RecomputationStarted": true, "JobsSettled": true,
}

// count updates the series for one record. The fact is nil unless its type is in decodedTypes.
func (m *Metrics) count(r *events.Record, fact events.Fact) {
	s := m.series
	switch f := fact.(type) {
	case *eventv1.JobSubmitted:
		kind := f.GetSpec().GetKind()
		if kind == eventv1.JobKind_JOB_KIND_UNSPECIFIED {
			kind = eventv1.JobKind_JOB_KIND_STANDARD
		}
		s.counter(s.submitted, int32(kind), func() []string { return []string{label(kind.String(), "JOB_KIND_")} }).Inc()
		m.open.put(r.Stream, f.GetAtUs())
	case *eventv1.TaskVerified:
		m.countVerified(r.Stream, f)
	case *eventv1.JobDeadLettered:
		m.open.remove(r.Stream)
		if f.GetCorrects() {
			s.corrected.Inc()
		}
		s.decided.WithLabelValues("dead_lettered", "").Inc()
		s.deadLetters.WithLabelValues(label(f.GetReason().String(), "DEAD_LETTER_REASON_")).Inc()
	case *eventv1.RefereeDecided:
		if f.GetOutcome() == eventv1.RefereeOutcome_REFEREE_OUTCOME_SPARED {
			return
		}
		s.referees.WithLabelValues(label(f.GetOutcome().String(), "REFEREE_OUTCOME_")).Inc()
		if f.GetRefutes() {
			s.refuted.Inc()
		}
	case *eventv1.ResultReturned:
		s.counter(s.returned, int32(f.GetStatus()), func() []string { return []string{label(f.GetStatus().String(), "RESULT_STATUS_")} }).Inc()
		if ms := f.GetRunMs(); ms > 0 {
			s.run.Observe(float64(ms) / 1000)
		}
	case *eventv1.ResultRejected:
		s.rejected.WithLabelValues(label(f.GetReason().String(), "REJECT_REASON_")).Inc()
	case *eventv1.AssignmentStripped:
		s.stripped.WithLabelValues(label(f.GetReason().String(), "STRIP_REASON_")).Inc()
	case *eventv1.WorkerAdmitted:
		s.admitted.WithLabelValues(strconv.Itoa(int(min(f.GetTier(), 9)))).Inc()
	case *eventv1.AdmissionRejected:
		s.refused.WithLabelValues(label(f.GetReason().String(), "REJECTION_REASON_")).Inc()
	case *eventv1.ChallengePassed:
		s.challenges.WithLabelValues(label(f.GetKind().String(), "CHALLENGE_KIND_"), "passed").Inc()
	case *eventv1.ChallengeFailed:
		s.challenges.WithLabelValues(label(f.GetKind().String(), "CHALLENGE_KIND_"), "failed").Inc()
	case *eventv1.RefereeRequested, *eventv1.RecomputationStarted, *eventv1.JobsSettled:
		s.countSample(f)
	default:
		m.countType(r)
	}
}

// countSample counts the checks of pipelines and their consequences.
func (s *series) countSample(fact events.Fact) {
	switch f := fact.(type) {
	case *eventv1.RefereeRequested:
		if f.GetSample() != "" {
			s.checks.Inc()
		}
	case *eventv1.RecomputationStarted:
		s.recomputed.Add(float64(len(f.GetChunks())))
	case *eventv1.JobsSettled:
		for _, j := range f.GetJobs() {
			if j.GetCorrected() {
				s.replaced.Inc()
			}
		}
	}
}

// countType counts a fact for which only the type matters.
func (m *Metrics) countType(r *events.Record) {
	s := m.series
	switch r.Type {
	case "ConsensusMismatch":
		s.mismatches.Inc()
	case "WaveOpened":
		s.waves.Inc()
	case "SpareOpened":
		s.spares.Inc()
	case "AssignmentDispatched":
		s.attempts.Inc()
	case "JobRequeued":
		s.requeued.Inc()
	case "JobCancelled", "JobDiscarded":
		m.open.remove(r.Stream)
		s.decided.WithLabelValues(strings.ToLower(r.Type[len("Job"):]), "").Inc()
	case "VerdictReused":
		s.reused.Inc()
	case "WorkerQuarantined":
		s.quarantined.Inc()
	case "WorkerBanned":
		s.banned.Inc()
	case "PipelineSubmitted", "PipelineCompleted", "PipelineFailed", "PipelineCancelled", "PipelineResumed", "PipelineRewound":
		s.pipelines.WithLabelValues(strings.ToLower(r.Type[len("Pipeline"):])).Inc()
	}
}

func (m *Metrics) countVerified(stream string, f *eventv1.TaskVerified) {
	s := m.series
	if f.GetCorrects() {
		s.corrected.Inc()
		return
	}
	s.counter(s.decided, int32(f.GetBasis()), func() []string { return []string{"verified", label(f.GetBasis().String(), "VERDICT_BASIS_")} }).Inc()
	s.replicas.WithLabelValues("agreeing").Add(float64(len(f.GetAgreeing())))
	s.replicas.WithLabelValues("contradicted").Add(float64(len(f.GetContradicted())))
	if !f.GetSegmented() {
		s.fuel.Add(float64(f.GetFuel()))
	}
	if since, ok := m.open.remove(stream); ok && f.GetAtUs() >= since {
		s.latency.Observe(float64(f.GetAtUs()-since) / 1e6)
	}
}

var knownTypes = func() map[string]bool {
	m := make(map[string]bool)
	for _, t := range events.Types() {
		m[t] = true
	}
	return m
}()

// typeLabel returns the label value for an event type. Unknown types become "other", because other
// writers can append events of any type.
func typeLabel(t string) string {
	if knownTypes[t] {
		return t
	}
	return "other"
}
