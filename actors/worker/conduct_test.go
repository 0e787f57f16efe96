package worker_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	second       = int64(1_000_000)
	counted      = "ReliabilityChanged"
	wrongResults = eventv1.QuarantineCause_QUARANTINE_CAUSE_WRONG_RESULTS
)

func agreed(n uint64) *eventv1.RecordWork {
	return &eventv1.RecordWork{Delta: &eventv1.Tally{Agreed: n}}
}

func refuted(n uint64) *eventv1.RecordWork {
	return &eventv1.RecordWork{Delta: &eventv1.Tally{Refuted: n}}
}

func redone(n uint64, atUs int64) *eventv1.RecordWork {
	return &eventv1.RecordWork{Delta: &eventv1.Tally{Redone: n}, FailedAtUs: story.Start + atUs}
}

func standing(s *story.Story) worker.Standing {
	d, _ := s.When(&eventv1.CheckStanding{}).Outcome()
	return d.Reply.(worker.Standing)
}

func TestAgreedResultsEndTheTrialAndAContradictionRestartsIt(t *testing.T) {
	s := admitted(t).When(agreed(3)).ThenTypes(counted).When(agreed(1)).ThenTypes(counted, "TrustChanged")
	trusted := standing(s)
	s.When(&eventv1.RecordWork{Delta: &eventv1.Tally{Agreed: 50, Contradicted: 1}}).ThenTypes(counted, "TrustChanged")
	if doubted := standing(s); !trusted.Trusted || doubted.Trusted || doubted.Version <= trusted.Version {
		t.Errorf("%v, then %v", trusted, doubted)
	}
}

// Votes and unattributed losses are not evidence, however many there are.
func TestUnconfirmedOutcomesNeverQuarantine(t *testing.T) {
	s := admitted(t)
	for i := range int64(5) {
		s.At(i * hour).When(&eventv1.RecordWork{Delta: &eventv1.Tally{
			Contradicted: 1000, RingersFailed: 1000, TimedOut: 1000, Dropped: 1000, Failed: 1000, Rejected: 1000,
		}}).ThenTypes(counted)
	}
}

func TestQuarantineEndsByItselfAndDoublesOnProbation(t *testing.T) {
	s := admitted(t).When(refuted(2)).ThenTypes(counted).When(refuted(1)).ThenTypes(counted, "WorkerQuarantined")
	s.When(refuted(5)).ThenTypes(counted) // Late findings do not prolong it.
	s.When(connect(later))
	if q := standing(s.At(599 * second)).Quarantine; q.GetCause() != wrongResults || q.Count != 3 || q.UntilUs != story.Start+600*second {
		t.Fatalf("quarantine %v", q)
	}
	now := 600 * second
	for _, minutes := range []int64{20, 40, 80, 160, 320, 640, 1280, 1440, 1440} {
		if q := standing(s.At(now)).Quarantine; q != nil {
			t.Fatalf("still quarantined: %v", q)
		}
		s.ThenTypes("QuarantineEnded").When(refuted(1))
		now += minutes * 60 * second
		if q := standing(s).Quarantine; q.GetUntilUs() != story.Start+now {
			t.Fatalf("got %v, want %d minutes", q, minutes)
		}
	}
}

func TestAgreedResultsEndProbation(t *testing.T) {
	for results, quarantined := range map[uint64]bool{999: true, 1000: false} {
		s := admitted(t).When(refuted(3)).At(hour).When(&eventv1.CheckStanding{}).When(agreed(results)).When(refuted(1))
		if q := standing(s).Quarantine; (q != nil) != quarantined {
			t.Errorf("after %d agreed results: quarantine %v", results, q)
		}
	}
}

func TestReinstatementEndsQuarantineAndProbation(t *testing.T) {
	s := admitted(t).When(refuted(3)).When(&eventv1.ReinstateWorker{By: "op"}).ThenTypes("WorkerReinstated")
	if q := standing(s.When(refuted(2))).Quarantine; q != nil {
		t.Errorf("quarantine %v", q)
	}
}

func TestOnlyLastingFailureQuarantines(t *testing.T) {
	admitted(t).When(redone(200, 0)).At(hour).When(redone(56, second)).ThenTypes(counted) // One incident is reported late.
	admitted(t).When(redone(9, 0)).When(agreed(1)).When(redone(9, hour)).ThenTypes(counted)
	s := admitted(t).When(redone(5, 0)).When(redone(4, 30*second)).ThenTypes(counted).When(redone(1, 30*second))
	if q := standing(s).Quarantine; q.GetCause() != eventv1.QuarantineCause_QUARANTINE_CAUSE_FAILED_TASKS || q.Count != 10 {
		t.Errorf("quarantine %v", q)
	}
}

func TestPolicyConfiguresQuarantine(t *testing.T) {
	off, strict := refuted(100), refuted(1)
	off.Policy, strict.Policy = &eventv1.QuarantinePolicy{Disabled: true}, &eventv1.QuarantinePolicy{WrongResults: 1, FirstS: 5}
	admitted(t).When(off).ThenTypes(counted)
	if q := standing(admitted(t).When(strict)).Quarantine; q.GetUntilUs() != story.Start+5*second {
		t.Errorf("quarantine %v", q)
	}
}

func TestRefereeChecksAtMostSixContradictionsAMinute(t *testing.T) {
	job := events.DeriveEntityID([]byte("job"))
	outvoted := &eventv1.RecordWork{Delta: &eventv1.Tally{Contradicted: 1}, OutvotedIn: []string{job}}
	review := actors.Tell{To: actors.JobAddress(job), Command: story.Command(0, &eventv1.ReviewJob{Outvoted: true})}
	s := admitted(t)
	for range 6 {
		s.When(outvoted).Effects(review)
	}
	s.At(59 * second).When(outvoted).Effects().Reloaded()
	s.At(60 * second).When(outvoted).Effects(review)
	s.When(refuted(3)).When(outvoted).Effects()
	s.When(&eventv1.RecordWork{Delta: outvoted.Delta, OutvotedIn: []string{""}}).Refuses(worker.ErrInvalid)
}
