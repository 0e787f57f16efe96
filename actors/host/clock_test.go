package host

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestPauseDetector(t *testing.T) {
	t.Parallel()
	begin := time.Now()
	for _, c := range []struct {
		name         string
		steady, wall time.Duration // since the previous tick
		want         time.Duration
	}{
		{"in time", tickInterval, tickInterval, 0},
		{"a little late", tickInterval + 900*time.Millisecond, tickInterval + 900*time.Millisecond, 0},
		{"stopped", 13 * time.Second, 13 * time.Second, 13 * time.Second},
		{"suspended", tickInterval, 8 * time.Hour, 8 * time.Hour},
		{"clock set back", tickInterval, -time.Hour, 0},
		{"stopped, clock set back", 13 * time.Second, -time.Hour, 13 * time.Second},
	} {
		p := pauseDetector{begin, begin.Round(0)}
		if got := p.tick(begin.Add(c.steady), begin.Round(0).Add(c.wall)); got != c.want {
			t.Errorf("%s: paused for %v, want %v", c.name, got, c.want)
		}
		if got := p.tick(begin.Add(c.steady+tickInterval), begin.Round(0).Add(c.wall+tickInterval)); got != 0 {
			t.Errorf("%s: the next tick reports a pause of %v", c.name, got)
		}
	}
}

// setClock gives the host an adjustable wall clock, and returns the function that shifts it.
func (f *fixture) setClock() func(by time.Duration) {
	var off atomic.Int64
	f.host.wall = func() time.Time { return time.Now().Add(time.Duration(off.Load())) }
	return func(by time.Duration) { off.Add(int64(by)) }
}

// submitQuick submits a job whose workers have 2 s to acknowledge and 10 s to return.
func (f *fixture) submitQuick(n int) string {
	f.t.Helper()
	id, cmd := submission(n)
	p := cmd.GetSubmitJob().Policy
	p.AckTimeoutMs, p.MinExecutionTimeoutMs, p.MaxExecutionTimeoutMs = 2000, 10_000, 10_000
	if _, err := f.host.Do(f.t.Context(), actors.JobAddress(id), cmd); err != nil {
		f.t.Fatal(err)
	}
	return id
}

// TestTimeoutsSurviveClockChanges shifts the wall clock while two workers compute. Workers that
// return in time must not time out, and silent workers must time out promptly.
func TestTimeoutsSurviveClockChanges(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for name, by := range map[string]time.Duration{"forward": time.Hour, "back": -time.Hour, "a little": 3 * time.Second} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, memlog.New(), nil)
				set := f.setClock()
				dead := atomic.Bool{}
				f.onDeliver = func(task actors.Task) {
					if dead.Load() {
						return
					}
					go func() {
						f.ack(task)
						time.Sleep(9 * time.Second)
						f.finish(task, "right")
					}()
				}
				f.host.Start(t.Context(), Open{})
				f.addWorkers(2)
				f.submitQuick(1)
				time.Sleep(5 * time.Second)
				set(by)
				<-f.decided
				if got := eventTypes(t, f.log, events.Filter{Types: []string{"AssignmentStripped"}}); len(got) != 0 {
					t.Errorf("workers that returned in time lost their attempts: %v", got)
				}
				dead.Store(true)
				f.submitQuick(2)
				time.Sleep(time.Second)
				set(by)
				begin := time.Now()
				for len(eventTypes(t, f.log, events.Filter{Types: []string{"AckTimedOut"}})) < 2 {
					if time.Sleep(100 * time.Millisecond); time.Since(begin) > time.Minute {
						t.Fatal("workers that do not acknowledge never time out")
					}
				}
				// A clock that is set forward counts as a pause, which adds a grace period.
				if took := time.Since(begin); took > 17*time.Second {
					t.Errorf("timed out after %v, want at most 17 s", took)
				}
				f.closeInBubble()
			})
		})
	}
}

// Setting back a clock that was ahead must not delay the no-worker timeout that leads to the
// referee.
func TestRefereeIsAskedAfterClockIsSetBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), func(c *Config) { c.Referee = honestReferee{} })
		set := f.setClock()
		set(time.Hour)
		f.answerTasks(string(key(1)))
		f.host.Start(t.Context(), Open{})
		f.addWorkers(2)
		time.Sleep(time.Minute)
		set(-time.Hour)
		begin := time.Now()
		id := f.submitRefereed(1)
		<-f.decided
		if took := time.Since(begin); took > 40*time.Second {
			t.Errorf("decided after %v, want the no-worker timeout of 30 s plus one check interval", took)
		}
		if s := f.state(id); s.Verdict.GetBasis() != eventv1.VerdictBasis_VERDICT_BASIS_REFEREE {
			t.Errorf("job is %v: %v", s.Phase, s.Verdict)
		}
		f.closeInBubble()
	})
}

// simulatePause makes the host detect a pause of length d that ends now.
func (f *fixture) simulatePause(d time.Duration) {
	now := time.Now().Add(-d)
	f.host.health.setDetector(pauseDetector{now, now})
}

// TestProcessPausePostponesDeadlines lets deadlines expire right after a pause. A result that
// arrives in the grace period is accepted, and a dead worker loses its slot when that period ends.
func TestProcessPausePostponesDeadlines(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), nil)
		var held []actors.Task
		f.onDeliver = func(task actors.Task) {
			f.ack(task)
			f.mu.Lock()
			held = append(held, task)
			f.mu.Unlock()
		}
		f.host.Start(t.Context(), Open{})
		f.addWorkers(2)
		id := f.submitQuick(1)
		time.Sleep(10*time.Second - time.Millisecond)
		f.simulatePause(9 * time.Second) // The deadline expires a millisecond after the process resumes.
		time.Sleep(8 * time.Second)
		if got := eventTypes(t, f.log, events.Filter{Types: []string{"AssignmentStripped"}}); len(got) != 0 {
			t.Fatalf("workers were blamed for the pause: %v", got)
		}
		f.mu.Lock()
		first := held[0]
		f.mu.Unlock()
		f.finish(first, "right")
		begin := time.Now()
		for len(eventTypes(t, f.log, events.Filter{Types: []string{"ExecutionTimedOut"}})) == 0 {
			if time.Sleep(100 * time.Millisecond); time.Since(begin) > time.Minute {
				t.Fatal("the dead worker never times out")
			}
		}
		if took := time.Since(begin); took > 3*time.Second {
			t.Errorf("timed out %v after the grace period", took)
		}
		if s := f.state(id); s.Phase != job.Open {
			t.Errorf("job is %v", s.Phase)
		}
		woke, forgiven := f.host.Paused()
		if stats, err := f.host.Stats(t.Context()); err != nil || stats.Pauses != 1 || forgiven.Sub(woke).Round(time.Second) != 9*time.Second {
			t.Errorf("%d pauses (error %v) and a grace period of %v, want 1 and 9 s", stats.Pauses, err, forgiven.Sub(woke))
		}
		f.closeInBubble()
	})
}
