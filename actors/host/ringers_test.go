package host

import (
	"bytes"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/actors/verification/ringer"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/projections/audit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// withRingers configures a host that issues ringers for the given share of verified jobs.
func withRingers(perMillion uint32) func(*Config) {
	p := policy.Default()
	p.RingerPerMillion = perMillion
	return func(c *Config) {
		c.Rooms, c.RingerKey = rooms.Of, []byte("secret")
		c.Policy = func() *eventv1.Policy { return p }
	}
}

// ringerJobs returns the submissions of ringers, which have the kind LITE_TEST, by job ID.
func ringerJobs(t *testing.T, log events.Log) map[string]*eventv1.JobSubmitted {
	t.Helper()
	found := map[string]*eventv1.JobSubmitted{}
	for r, err := range log.ReadAll(t.Context(), 0, events.Filter{Types: []string{"JobSubmitted"}}) {
		if err != nil {
			t.Fatal(err)
		}
		fact, err := events.Decode(r)
		if err != nil {
			t.Fatal(err)
		}
		if f := fact.(*eventv1.JobSubmitted); f.Spec.Kind == eventv1.JobKind_JOB_KIND_LITE_TEST {
			found[r.Stream[len("job-"):]] = f
		}
	}
	return found
}

// A loneCheater is a worker that returns a wrong result whenever no other worker gets the same job
// within a second.
type loneCheater struct {
	*fixture
	key string

	mu      sync.Mutex
	holders map[string]int // by job
	answers map[string]string
}

func (l *loneCheater) deliver(task actors.Task) {
	l.mu.Lock()
	l.holders[task.Job]++
	l.mu.Unlock()
	if string(task.Worker) != l.key {
		l.finish(task, "right")
		return
	}
	time.AfterFunc(time.Second, func() {
		l.mu.Lock()
		answer := "right"
		if l.holders[task.Job] == 1 {
			answer = "wrong"
		}
		l.answers[task.Job] = answer
		l.mu.Unlock()
		l.finish(task, answer)
	})
}

// The cheater never has a standard job to itself, so all of those are verified correctly. Ringers
// must expose it, and no other worker. The resulting log must replay without a divergence.
func TestRingersCatchWorkerThatCheatsWhenAlone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const jobs, workers = 40, 4
		f := newFixture(t, memlog.New(), withRingers(policy.PerMillion))
		cheater := &loneCheater{fixture: f, key: string(key(3)), holders: map[string]int{}, answers: map[string]string{}}
		f.onDeliver = cheater.deliver
		f.host.Start(t.Context(), Open{})
		for i := range workers {
			_, err := f.host.Do(t.Context(), actors.WorkerAddress(key(i)), &eventv1.Command{Kind: &eventv1.Command_ConnectWorker{
				ConnectWorker: &eventv1.ConnectWorker{Key: key(i), Session: make([]byte, worker.SessionSize)},
			}})
			if err != nil {
				t.Fatal(err)
			}
		}
		f.addWorkers(workers)
		for i := range jobs {
			f.submit(i)
		}
		for range 2 * jobs { // each job and its ringer
			select {
			case <-f.decided:
			case <-time.After(time.Hour):
				t.Fatal("a job or its ringer is stuck")
			}
		}
		time.Sleep(10 * time.Second) // Let the workers' records be written.
		f.close()

		found := ringerJobs(t, f.log)
		if len(found) != jobs {
			t.Fatalf("%d ringers for %d jobs", len(found), jobs)
		}
		failed, slots := uint64(0), map[uint32]int{}
		for id, submitted := range found {
			slots[submitted.FirstSlot]++
			s := f.state(id)
			if checkRinger(t, id, &s, cheater.key) {
				failed++
				if cheater.answers[id] != "wrong" {
					t.Errorf("ringer %s failed although its result was right", id)
				}
			}
		}
		if failed == 0 || slots[0] == 0 || slots[1] == 0 || len(slots) != 2 {
			t.Errorf("%d ringers failed, with first slots %v; the test is ineffective", failed, slots)
		}
		for i := range workers {
			state, _, err := f.host.Inspect(t.Context(), actors.WorkerAddress(key(i)))
			if err != nil {
				t.Fatal(err)
			}
			want := uint64(0)
			if string(key(i)) == cheater.key {
				want = failed
			}
			if got := state.(worker.State).Record; got.RingersFailed != want || got.Contradicted != want {
				t.Errorf("worker %d: record %v, want %d ringers failed", i, got, want)
			}
		}
		if n := len(eventTypes(t, f.log, events.Filter{Types: []string{"TaskVerified"}})); uint64(n) != 2*jobs-failed {
			t.Errorf("%d verdicts, want %d", n, 2*jobs-failed)
		}
		report, err := audit.Replay(t.Context(), f.log, audit.Options{})
		if err != nil || report.Divergences != 0 || report.Undecidable != 0 || report.Commands == 0 {
			t.Errorf("replay: %+v, %v", report, err)
		}
		time.Sleep(3 * time.Second)
	})
}

// checkRinger checks the invariants of a decided ringer, and reports whether its worker failed it.
func checkRinger(t *testing.T, id string, s *job.State, cheater string) (failed bool) {
	t.Helper()
	spec := s.Spec
	if spec.Tenant != "" || spec.Pipeline != "" || spec.RequestId != "" || len(spec.Labels) != 0 || len(spec.Barred) != 2 ||
		events.CheckEntityID(id) != nil || len(s.Slots) != 1 {
		t.Errorf("ringer %s is recognisable, or has the wrong shape: %v", id, spec)
	}
	by := s.Slots[0].Result.Worker
	if slices.ContainsFunc(spec.Barred, func(p *eventv1.Party) bool { return bytes.Equal(p.Worker, by) }) {
		t.Errorf("ringer %s went to a worker that computed the original", id)
	}
	switch s.Phase {
	case job.Verified:
		if s.Verdict.Basis != eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_ANSWER {
			t.Errorf("ringer %s: %v", id, s.Verdict)
		}
	case job.DeadLettered:
		if s.DeadLetter.Reason != eventv1.DeadLetterReason_DEAD_LETTER_REASON_RINGER_FAILED || string(by) != cheater {
			t.Errorf("ringer %s was failed by %x: %v", id, by[:1], s.DeadLetter)
		}
		return true
	default:
		t.Errorf("ringer %s is %v", id, s.Phase)
	}
	return false
}

// Issuing a ringer for the same verdict again, in this process or a later one, yields the same job.
func TestRingerIsIssuedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), withRingers(policy.PerMillion))
		f.answerTasks()
		f.host.Start(t.Context(), Open{})
		f.addWorkers(4)
		derived := f.submit(1)
		sorted := events.NewEntityID(time.Now(), [10]byte{1, 2, 3})
		_, cmd := submission(2)
		if _, err := f.host.Do(t.Context(), actors.JobAddress(sorted), cmd); err != nil {
			t.Fatal(err)
		}
		for range 4 {
			<-f.decided
		}
		for _, id := range []string{derived, sorted} {
			for range 3 {
				if err := f.host.checks.Ringers.Issue(t.Context(), id); err != nil {
					t.Fatal(err)
				}
			}
			s := f.state(id)
			again, err := ringer.NewKey([]byte("secret")).Of(&s, f.host.cfg.Policy())
			if err != nil || ringerJobs(t, f.log)[again.ID] == nil {
				t.Errorf("ringer of %s is not %v: %v", id, again, err)
			} else if events.SortsByTime(again.ID) != events.SortsByTime(id) {
				t.Errorf("ringer %s has a different kind of ID than %s", again.ID, id)
			}
		}
		if n := len(ringerJobs(t, f.log)); n != 2 {
			t.Errorf("%d ringers for 2 jobs", n)
		}
		if _, _, n := f.host.checks.Ringers.Counts(); n != 0 {
			t.Errorf("%d ringers are still counted as open", n)
		}
		f.closeInBubble()
	})
}

// No ringer is issued if no worker is eligible, the policy asks for none, there is no key, or the
// job is a stress test.
func TestNoRingers(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for name, c := range map[string]struct {
		edit    func(*Config)
		workers int
		kind    eventv1.JobKind
		skipped int64
	}{
		"no eligible worker": {withRingers(policy.PerMillion), 2, eventv1.JobKind_JOB_KIND_STANDARD, 1},
		"rate of zero":       {withRingers(0), 4, eventv1.JobKind_JOB_KIND_STANDARD, 0},
		"no key":             {func(c *Config) { withRingers(policy.PerMillion)(c); c.RingerKey = nil }, 4, eventv1.JobKind_JOB_KIND_STANDARD, 0},
		"a stress test":      {withRingers(policy.PerMillion), 4, eventv1.JobKind_JOB_KIND_STRESS, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, memlog.New(), c.edit)
				f.answerTasks()
				f.host.Start(t.Context(), Open{})
				f.addWorkers(c.workers)
				id, cmd := submission(1)
				cmd.GetSubmitJob().Spec.Kind = c.kind
				if _, err := f.host.Do(t.Context(), actors.JobAddress(id), cmd); err != nil {
					t.Fatal(err)
				}
				<-f.decided
				time.Sleep(time.Minute)
				stats, err := f.host.Stats(t.Context())
				if err != nil || stats.Ringers != 0 || stats.RingersSkipped != c.skipped || len(ringerJobs(t, f.log)) != 0 {
					t.Errorf("%d ringers, %d skipped, %v", stats.Ringers, stats.RingersSkipped, err)
				}
				f.closeInBubble()
			})
		})
	}
}

// The number of open ringers is bounded. When the oldest has expired, it is cancelled to make space
// for a new one.
func TestOpenRingersAreBounded(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), withRingers(policy.PerMillion))
		f.host.Start(t.Context(), Open{})
		r := f.host.checks.Ringers
		first, cmd := submission(0)
		if _, err := f.host.Do(t.Context(), actors.JobAddress(first), cmd); err != nil {
			t.Fatal(err)
		}
		for i := range ringer.MaxOpen {
			id, _ := submission(i)
			if !r.Admit(id) {
				t.Fatalf("ringer %d is refused", i)
			}
		}
		if r.Admit("one more") {
			t.Error("a ringer beyond the limit was admitted")
		}
		time.Sleep(ringer.Life)
		admitted := r.Admit("one more")
		if _, _, open := r.Counts(); !admitted || open != ringer.MaxOpen {
			t.Errorf("the oldest ringer was not replaced: %d are open", open)
		}
		<-f.decided
		if s := f.state(first); s.Phase != job.Cancelled {
			t.Errorf("the oldest ringer is %v", s.Phase)
		}
		f.closeInBubble()
	})
}
