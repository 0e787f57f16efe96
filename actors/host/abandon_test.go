package host

import (
	"context"
	"crypto/sha256"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// An honestReferee always computes the right result.
type honestReferee struct{}

func (honestReferee) Run(context.Context, *eventv1.JobSpec, bool) *eventv1.RecordReferee {
	sum := sha256.Sum256([]byte("right"))
	return &eventv1.RecordReferee{
		Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: 7,
		Output: &eventv1.BlobRef{Sha256: sum[:], Size: 5},
	}
}

// submitRefereed submits a job that may go to the referee.
func (f *fixture) submitRefereed(n int) string {
	f.t.Helper()
	id, cmd := submission(n)
	cmd.GetSubmitJob().Policy.Referee = eventv1.RefereeMode_REFEREE_MODE_ON_NO_QUORUM
	if _, err := f.host.Do(context.Background(), actors.JobAddress(id), cmd); err != nil {
		f.t.Fatal(err)
	}
	return id
}

// answerTasks makes the workers with the given keys return a wrong result, and all others the right
// one.
func (f *fixture) answerTasks(dishonest ...string) {
	f.onDeliver = func(task actors.Task) {
		if slices.Contains(dishonest, string(task.Worker)) {
			f.finish(task, "wrong")
			return
		}
		f.finish(task, "right")
	}
}

func (f *fixture) closeInBubble() {
	f.close()
	time.Sleep(3 * time.Second) // Let the actor system's throttle goroutine end.
}

// The only two workers disagree. No worker is eligible for the two additional slots, so after the
// no-worker timeout the referee decides.
func TestRefereeDecidesBetweenTwoWorkers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), func(c *Config) { c.Referee = honestReferee{} })
		f.answerTasks(string(key(1)))
		f.host.Start(t.Context(), Open{})
		f.addWorkers(2)
		begin := time.Now()
		id := f.submitRefereed(1)
		time.Sleep(22*time.Second + time.Millisecond)
		lines, err := f.host.Explain(t.Context(), id)
		if err != nil || !strings.Contains(strings.Join(lines, "\n"), "the referee will take over in 13 s") {
			t.Errorf("explained after 22 s: %q, %v", lines, err)
		}
		<-f.decided
		if d := time.Since(begin); d < 30*time.Second || d > 40*time.Second {
			t.Errorf("decided after %v, want the no-worker timeout of 30 s plus one check interval", d)
		}
		s := f.state(id)
		if s.Phase != job.Verified || s.Verdict.Basis != eventv1.VerdictBasis_VERDICT_BASIS_REFEREE ||
			len(s.Verdict.Agreeing) != 1 || len(s.Verdict.Contradicted) != 1 {
			t.Errorf("job is %v: %v", s.Phase, s.Verdict)
		}
		synctest.Wait()
		stats, err := f.host.Stats(t.Context())
		if err != nil || stats.Abandoned != 2 || stats.Dispatch.WaitingSlots != 0 || stats.Dispatch.Jobs != 0 {
			t.Errorf("stats %+v, %v", stats, err)
		}
		f.closeInBubble()
	})
}

// The current policy sets the no-worker timeout. A job that may not use the referee then becomes a
// dead letter.
func TestPolicySetsNoWorkerTimeout(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := policy.Default()
		p.NoWorkerPatienceMs = 3600_000
		f := newFixture(t, memlog.New(), func(c *Config) { c.Policy = func() *eventv1.Policy { return p } })
		f.answerTasks()
		f.host.Start(t.Context(), Open{})
		f.addWorkers(1)
		begin := time.Now()
		id := f.submit(1)
		<-f.decided
		if d := time.Since(begin); d < time.Hour || d > time.Hour+10*time.Second {
			t.Errorf("abandoned after %v, want an hour", d)
		}
		if s := f.state(id); s.Phase != job.DeadLettered || s.DeadLetter.Reason != eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM {
			t.Errorf("job is %v: %v", s.Phase, s.DeadLetter)
		}
		f.closeInBubble()
	})
}

// The no-worker timeout does not run while no worker at all is connected. A worker that connects
// before it expires gets the slot.
func TestSlotIsNotAbandonedWhileNoWorkerIsConnected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), func(c *Config) { c.Referee = honestReferee{} })
		f.answerTasks()
		f.host.Start(t.Context(), Open{})
		withoutWorkers := soaktest.Size(2*time.Minute, 20*time.Minute, 10*time.Hour)
		id := f.submitRefereed(1)
		time.Sleep(withoutWorkers)
		f.addWorkers(1)
		time.Sleep(20 * time.Second) // The job now has one result.
		f.host.WorkerGone(key(0))
		time.Sleep(withoutWorkers)
		f.addWorkers(1)
		time.Sleep(20 * time.Second)
		if s := f.state(id); s.Phase != job.Open || len(s.Slots) != 2 || s.Slots[1].Phase != job.SlotOpen {
			t.Fatalf("job is %v: %+v", s.Phase, s.Slots)
		}
		f.addWorkers(2)
		<-f.decided
		if s := f.state(id); s.Phase != job.Verified || s.Verdict.Basis != eventv1.VerdictBasis_VERDICT_BASIS_QUORUM {
			t.Errorf("job is %v: %v", s.Phase, s.Verdict)
		}
		f.closeInBubble()
	})
}

// TestAbandonedAcrossRestarts closes the host after the slots were abandoned and before the referee
// has replied.
func TestAbandonedAcrossRestarts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := memlog.New()
		f := newFixture(t, log, func(c *Config) { c.Referee = silentReferee{} })
		f.answerTasks(string(key(1)))
		f.host.Start(t.Context(), Open{})
		f.addWorkers(2)
		id := f.submitRefereed(1)
		time.Sleep(time.Minute)
		if s := f.state(id); !s.Refereeing {
			t.Fatalf("the referee was not asked: %+v", s)
		}
		f.closeInBubble()
		g := newFixture(t, log, func(c *Config) { c.Referee = honestReferee{} })
		g.host.Start(t.Context(), Open{Jobs: []string{id}})
		<-g.decided
		if s := g.state(id); s.Phase != job.Verified {
			t.Errorf("job is %v", s.Phase)
		}
		g.closeInBubble()
	})
}

// A silentReferee never returns a result.
type silentReferee struct{}

func (silentReferee) Run(ctx context.Context, _ *eventv1.JobSpec, _ bool) *eventv1.RecordReferee {
	<-ctx.Done()
	return nil
}

// TestAbandonThroughAnUnreliableLog loses appends and replies while slots are abandoned. Every job
// must be decided exactly once.
func TestAbandonThroughAnUnreliableLog(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, broken := 0, false
		log := &flakyLog{Log: memlog.New(), fail: func(stream string) (bool, bool) {
			n++
			return broken && n%3 == 0, broken && n%4 == 0
		}}
		f := newFixture(t, log, func(c *Config) { c.Referee = honestReferee{} })
		f.answerTasks(string(key(1)))
		f.host.Start(t.Context(), Open{})
		f.addWorkers(2)
		const jobs = 20
		for i := range jobs {
			f.submitRefereed(i)
		}
		waitFor(t, func() bool { return len(eventTypes(t, log, events.Filter{Types: []string{"WaveOpened"}})) == jobs })
		log.mu.Lock()
		broken = true
		log.mu.Unlock()
		for range jobs {
			select {
			case <-f.decided:
			case <-time.After(10 * time.Hour):
				t.Fatal("a job is stuck")
			}
		}
		f.closeInBubble()
		if got := len(eventTypes(t, log, events.Filter{Types: []string{"TaskVerified"}})); got != jobs {
			t.Errorf("%d verdicts for %d jobs", got, jobs)
		}
		time.Sleep(time.Minute)
	})
}

// A slot that was assigned before the abandon command arrives stays with its worker.
func TestAssignedSlotIsNotAbandoned(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), nil)
		f.host.Start(t.Context(), Open{})
		f.addWorkers(2)
		id := f.submit(1)
		synctest.Wait()
		f.host.abandon(dispatch.Slot{Job: id, Number: 1})
		time.Sleep(time.Second)
		f.mu.Lock()
		held := f.delivered
		f.mu.Unlock()
		for _, task := range held {
			f.finish(task, "right")
		}
		<-f.decided
		if s := f.state(id); s.Phase != job.Verified {
			t.Errorf("job is %v", s.Phase)
		}
		f.closeInBubble()
	})
}

// When all workers share an address, only the first jobs wait for the no-worker timeout.
func TestLaterJobsOfDependentWorkersDoNotWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), func(c *Config) { c.Referee = honestReferee{} })
		defer f.closeInBubble()
		f.answerTasks()
		f.host.Start(t.Context(), Open{})
		for i := range 2 {
			w := anyWorker(i)
			w.Group = "network"
			f.host.WorkerReady(w)
		}
		begin := time.Now()
		for n := range 10 {
			f.submitRefereed(n)
			<-f.decided
		}
		if d := time.Since(begin); d < 30*time.Second || d > 45*time.Second {
			t.Errorf("ten jobs, one after another, took %v", d)
		}
	})
}
