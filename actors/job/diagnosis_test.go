package job_test

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func diagnosedReplica(slot uint32, group, cause string) *eventv1.RecordReplica {
	c := replicaCommand(slot, "")
	c.Status, c.Output, c.Group = eventv1.ResultStatus_RESULT_STATUS_TRAP, nil, group
	if cause != "" {
		c.Diagnosis = &eventv1.Diagnosis{Cause: cause}
	}
	return c
}

func TestDiagnosisOfMostAgreeingGroups(t *testing.T) {
	type replica struct{ group, cause string }
	for name, c := range map[string]struct {
		replicas []replica
		want     string
	}{
		"majority":              {[]replica{{"a", "lie"}, {"b", "true"}, {"c", "true"}}, "true"},
		"one group counts once": {[]replica{{"a", "lie"}, {"a", "lie"}, {"a", "lie"}, {"b", "true"}, {"c", "true"}}, "true"},
		"old workers":           {[]replica{{"a", ""}, {"b", ""}, {"c", "true"}}, "true"},
		"none":                  {[]replica{{"a", ""}, {"b", ""}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := submitted()
			f.Slots, f.Policy.Redundancy = uint32(len(c.replicas)), uint32(len(c.replicas))
			s := story.Of(t, &job.EntityType, id).Given(f)
			for slot, r := range c.replicas {
				s = s.When(diagnosedReplica(uint32(slot), r.group, r.cause))
				if slot < len(c.replicas)-1 {
					s = s.ThenTypes("ReplicaReturned")
				}
			}
			if got := s.ThenTypes("ReplicaReturned", "JobDeadLettered").State().(job.State).Diagnosis(); got.GetCause() != c.want {
				t.Errorf("got %v, want the cause %q", got, c.want)
			}
		})
	}
}

func TestDiagnosisOfRefereePrevailsWithinItsRound(t *testing.T) {
	const trap = eventv1.ResultStatus_RESULT_STATUS_TRAP
	s := story.Of(t, &job.EntityType, id).Given(submitted()).
		When(diagnosedReplica(0, "a", "lie")).ThenTypes("ReplicaReturned").
		Given(replicaFact(1, "good"), &eventv1.RefereeRequested{}).
		When(&eventv1.RecordReferee{
			Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: trap, Fuel: 5, Diagnosis: &eventv1.Diagnosis{Cause: "true"},
		}).ThenTypes("RefereeDecided", "JobDeadLettered")
	if got := s.State().(job.State).Diagnosis(); got.GetCause() != "true" {
		t.Errorf("got %v, want the referee's diagnosis", got)
	}
	s = s.Given(&eventv1.JobRequeued{Round: 2, FirstSlot: 2, Slots: 2}, &eventv1.JobDeadLettered{})
	if got := s.State().(job.State).Diagnosis(); got != nil {
		t.Errorf("the second round has the diagnosis %v", got)
	}
}

func TestMalformedDiagnoses(t *testing.T) {
	succeeded := replicaCommand(0, "good")
	succeeded.Diagnosis = &eventv1.Diagnosis{Cause: "none"}
	story.Of(t, &job.EntityType, id).Given(submitted()).
		When(succeeded).Refuses(job.ErrInvalid).
		When(diagnosedReplica(0, "a", strings.Repeat("x", quorum.MaxCause+1))).Refuses(job.ErrInvalid)
}
