package job_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/story"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const balance = 18 * allowance.Wrong // With this balance, one verdict in ten is checked.

func allowancePolicy() *eventv1.JobPolicy {
	p := standardPolicy()
	p.MaxWrongPerMillion = 100
	return p
}

// closingReplica returns the last result of a wave, with a draw.
func closingReplica(slot uint32, text string, number uint64) *eventv1.RecordReplica {
	r := replicaCommand(slot, text)
	r.Draw = &eventv1.Draw{Number: number, Balance: balance, Caution: 2, Opening: 1}
	return r
}

func referee(text string) *eventv1.RecordReferee {
	return &eventv1.RecordReferee{
		Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: 1, Output: blob(text), Fuel: 5,
	}
}

func jobWithAllowance(t *testing.T) *story.Story {
	begun := submitted()
	begun.Policy = allowancePolicy()
	return story.Of(t, &job.EntityType, id).Given(begun, replicaFact(0, "x"))
}

// checkingDraw returns a draw that selects the verdict for a check.
func checkingDraw() *eventv1.Draw { return closingReplica(1, "x", 5).Draw }

func drawnCheckEffect() actors.Referee {
	return actors.Referee{Job: id, Spec: spec(), Check: &actors.Check{Policy: allowancePolicy(), Price: balance / 2, Draw: checkingDraw()}}
}

func TestAVerdictThatIsNotDrawn(t *testing.T) {
	s := jobWithAllowance(t).When(closingReplica(1, "x", 1<<63)).ThenTypes("ReplicaReturned", "TaskVerified")
	if v := s.State().(job.State).Verdict; v.CheckedPerMillion != 100_000 || v.Basis != eventv1.VerdictBasis_VERDICT_BASIS_QUORUM {
		t.Errorf("verdict %s", story.Sketch(v))
	}
}

// A verdict that the random draw selects for a check waits for the referee, however long that
// takes.
func TestADrawnVerdict(t *testing.T) {
	busy := &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET}
	again := actors.Arm{
		AtUs: story.Start + 30_000_000, LongestMs: 30_000,
		Command: &eventv1.Command{Kind: &eventv1.Command_ReopenJob{ReopenJob: &eventv1.ReopenJob{}}},
	}
	s := jobWithAllowance(t).
		When(closingReplica(1, "x", 5)).Then(replicaFact(1, "x"), &eventv1.RefereeRequested{
		Why: "it was drawn, like one in 10 verdicts that rest on the same", Drawn: true, Price: balance / 2, Draw: checkingDraw(),
	}).Effects(drawnCheckEffect()).
		When(busy).Then().Effects(again).
		When(&eventv1.ReopenJob{}).Then().Effects(drawnCheckEffect()).
		Reloaded(drawnCheckEffect()).
		When(referee("x")).ThenTypes("RefereeDecided", "TaskVerified")
	if v := s.State().(job.State).Verdict; v.Basis != eventv1.VerdictBasis_VERDICT_BASIS_REFEREE || len(v.Agreeing) != 2 {
		t.Errorf("verdict %s", story.Sketch(v))
	}
}

// If the account has grown by the time the referee starts, the check is skipped and the votes
// decide.
func TestACheckIsSpared(t *testing.T) {
	spared := func(balance int64) *eventv1.RecordReferee {
		return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_SPARED, Balance: balance}
	}
	s := jobWithAllowance(t).When(closingReplica(1, "x", 1<<60)).ThenTypes("ReplicaReturned", "RefereeRequested").
		When(spared(balance+1)).ThenTypes("RefereeDecided", "RefereeRequested"). // The balance is still too low.
		When(spared(10*balance)).ThenTypes("RefereeDecided", "TaskVerified").
		When(spared(20 * balance)).Refuses(job.ErrDecided)
	if v := s.State().(job.State).Verdict; v.CheckedPerMillion != 10_989 || v.Basis != eventv1.VerdictBasis_VERDICT_BASIS_QUORUM {
		t.Errorf("verdict %s", story.Sketch(v))
	}
	// The command had no draw.
	jobWithAllowance(t).When(replicaCommand(1, "x")).ThenTypes("ReplicaReturned", "RefereeRequested").
		When(spared(balance)).Refuses(job.ErrInvalid)
}

// The referee finds a wrong result although both replicas agree.
func TestCheckRefutesAgreeingReplicas(t *testing.T) {
	decided := &eventv1.RefereeDecided{Outcome: 1, Status: 1, Output: blob("right"), Fuel: 5, Refutes: true, Caught: [][]byte{key(1), key(2)}}
	jobWithAllowance(t).
		When(closingReplica(1, "x", 5)).ThenTypes("ReplicaReturned", "RefereeRequested").
		When(referee("right")).Then(decided, &eventv1.TaskVerified{
		Checksum: checksum("right"), Output: blob("right"), Fuel: 5, Contradicted: []uint32{0, 1},
		Basis: eventv1.VerdictBasis_VERDICT_BASIS_REFEREE, AtUs: story.Start,
	})
}

// Failed checks are retried and finally end in a dead letter, never in an unchecked verdict.
func TestChecksThatFail(t *testing.T) {
	broken := &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: "killed"}
	jobWithAllowance(t).
		// Without a draw, every verdict is checked.
		When(replicaCommand(1, "x")).ThenTypes("ReplicaReturned", "RefereeRequested").
		When(broken).ThenTypes("RefereeDecided", "RefereeRequested").
		When(broken).ThenTypes("RefereeDecided", "RefereeRequested").
		When(broken).ThenTypes("RefereeDecided", "JobDeadLettered").
		When(&eventv1.RequeueJob{}).ThenTypes("JobRequeued").
		When(replicaCommand(2, "x")).ThenTypes("ReplicaReturned").
		When(replicaCommand(3, "x")).ThenTypes("ReplicaReturned", "RefereeRequested").
		When(broken).ThenTypes("RefereeDecided", "RefereeRequested")
}

func TestInTurn(t *testing.T) {
	p := standardPolicy()
	p.InTurn = true
	story.Of(t, &job.EntityType, id).
		When(&eventv1.SubmitJob{Spec: spec(), Policy: p}).ThenTypes("JobSubmitted").
		When(replicaCommand(0, "x")).Then(replicaFact(0, "x"), &eventv1.WaveOpened{Wave: 2, FirstSlot: 1, Slots: 1, Why: "lead 1 of 2"}).
		When(replicaCommand(1, "x")).ThenTypes("ReplicaReturned", "TaskVerified")
}

// Closes reports which commands need a draw.
func TestClosing(t *testing.T) {
	cmd := func(slot uint32, text string) *eventv1.Command {
		return &eventv1.Command{Kind: &eventv1.Command_RecordReplica{RecordReplica: replicaCommand(slot, text)}}
	}
	one := jobWithAllowance(t).State().(job.State)
	for _, c := range []struct {
		state            job.State
		cmd              *eventv1.Command
		disputed, closes bool
		workers          int
	}{
		{one, cmd(1, "x"), false, true, 2},
		{one, cmd(1, "y"), true, true, 2},
		{one, story.Command(0, &eventv1.RecordFailure{Slot: 1}), false, true, 1},
		{one, story.Command(0, &eventv1.CancelJob{}), false, false, 0},
		{story.Of(t, &job.EntityType, id).Given(submitted(), replicaFact(0, "x")).State().(job.State), cmd(1, "x"), false, false, 0},
	} {
		if got, closes := c.state.Closes(c.cmd); got.Disputed != c.disputed || closes != c.closes || len(got.Workers) != c.workers {
			t.Errorf("%v: %+v, closes %v", c.cmd, got, closes)
		}
	}
}

// A known worker's result is usually accepted without a second one.
func TestAKnownWorker(t *testing.T) {
	p := allowancePolicy()
	p.InTurn, p.KnownAlone = true, true
	begun := submitted()
	begun.Policy, begun.Slots = p, 1
	alone := closingReplica(0, "x", 1<<63)
	alone.Draw.Alone, alone.Draw.Backing = true, eventv1.Backing_BACKING_KNOWN
	s := story.Of(t, &job.EntityType, id).Given(begun).When(alone).ThenTypes("ReplicaReturned", "TaskVerified").Effects(actors.Forget{Job: id})
	if v := s.State().(job.State).Verdict; v.Basis != eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_WORKER || v.CheckedPerMillion != 100_000 {
		t.Errorf("verdict %s", story.Sketch(v))
	}
	story.Of(t, &job.EntityType, id).Given(begun).When(closingReplica(0, "x", 1<<63)).ThenTypes("ReplicaReturned", "WaveOpened")
	checked := closingReplica(0, "x", 5)
	checked.Draw.Alone = true
	story.Of(t, &job.EntityType, id).Given(begun).When(checked).ThenTypes("ReplicaReturned", "RefereeRequested").
		When(referee("x")).ThenTypes("RefereeDecided", "TaskVerified").
		Effects(actors.Forget{Job: id}, actors.CountWork{Worker: key(1), Delta: &eventv1.Tally{Agreed: 1, Fuel: 5, ChecksPassed: 1}})
	trapped := closingReplica(0, "", 1<<63)
	trapped.Draw.Alone, trapped.Status, trapped.Output = true, eventv1.ResultStatus_RESULT_STATUS_TRAP, nil
	story.Of(t, &job.EntityType, id).Given(begun).When(trapped).ThenTypes("ReplicaReturned", "WaveOpened")
}

// The sampler determines which account backs a verdict.
func TestDrawChoosesBacking(t *testing.T) {
	p := allowancePolicy()
	p.KnownAlone, p.MaxWrongPerMillion = true, 10_000
	s := job.State{ID: id, Spec: spec(), Policy: p, Round: 1}
	sampler := &job.Sampler{
		Book:  allowance.NewBook(func(of allowance.Name) allowance.Accounts { return allowance.Promise(of.MaxWrong, nil, 1, 1) }),
		Known: func(w []byte) bool { return w[0] == 1 },
	}
	for _, c := range []struct {
		closing job.Closing
		backing eventv1.Backing
		alone   bool
	}{
		{job.Closing{Workers: [][]byte{key(1)}}, eventv1.Backing_BACKING_KNOWN, true},
		{job.Closing{Workers: [][]byte{key(2)}}, 0, false},
		{job.Closing{Workers: [][]byte{key(2), key(1)}}, eventv1.Backing_BACKING_KNOWN, false},
		{job.Closing{Workers: [][]byte{key(2), key(1)}, Disputed: true}, eventv1.Backing_BACKING_DISPUTED, false},
	} {
		if d := s.Draw(c.closing, sampler); d.Backing != c.backing || d.Alone != c.alone || d.Balance == 0 {
			t.Errorf("%+v: %v", c.closing, d)
		}
	}
}
