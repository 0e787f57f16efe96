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
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestPauseDetector(t *testing.T) {
	begin := time.Now()
	for _, c := range []struct {
		name         string
		steady, wall time.Duration // since the last beat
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
			t.Errorf("%s: stood still for %v, want %v", c.name, got, c.want)
		}
		if got := p.tick(begin.Add(c.steady+tickInterval), begin.Round(0).Add(c.wall+tickInterval)); got != 0 {
			t.Errorf("%s: the next beat says %v", c.name, got)
		}
	}
}

// setClock gives the host a wall clock that can be set: it returns the function that does.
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

// TestAClockThatIsSet sets the clock while two workers are at work: those who return in time are not timed out, and those
// who do not are, in time.
func TestTimeoutsSurviveClockChanges(t *testing.T) {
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
					t.Errorf("who returned in time was stripped: %v", got)
				}
				dead.Store(true)
				f.submitQuick(2)
				time.Sleep(time.Second)
				set(by)
				begin := time.Now()
				for len(eventTypes(t, f.log, events.Filter{Types: []string{"AckTimedOut"}})) < 2 {
					if time.Sleep(100 * time.Millisecond); time.Since(begin) > time.Minute {
						t.Fatal("who does not acknowledge is never stripped")
					}
				}
				if took := time.Since(begin); took > 17*time.Second { // a clock set forward may have been a suspended machine
					t.Errorf("stripped after %v", took)
				}
				f.closeInBubble()
			})
		})
	}
}

// TestTheRefereeWithAClockThatWasAhead: a clock that is set right costs nobody the referee.
func TestRefereeIsAskedAfterClockIsSetBack(t *testing.T) {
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
			t.Errorf("decided after %v, want the patience of 30 s and a tick", took)
		}
		if s := f.state(id); s.Verdict.GetBasis() != eventv1.VerdictBasis_VERDICT_BASIS_REFEREE {
			t.Errorf("job is %v: %v", s.Phase, s.Verdict)
		}
		f.closeInBubble()
	})
}

// stop makes the host believe that it stood still for so long until now.
func (f *fixture) simulatePause(d time.Duration) {
	now := time.Now().Add(-d)
	f.host.health.setDetector(pauseDetector{now, now})
}

// TestOwnPauses lets deadlines fall due while the process stands still: what came meanwhile is read first, and who is
// really dead loses its slot a while later.
func TestProcessPausePostponesDeadlines(t *testing.T) {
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
		f.simulatePause(9 * time.Second) // the deadline is a moment away when the process goes on
		time.Sleep(8 * time.Second)
		if got := eventTypes(t, f.log, events.Filter{Types: []string{"AssignmentStripped"}}); len(got) != 0 {
			t.Fatalf("workers are blamed for a pause: %v", got)
		}
		f.mu.Lock()
		first := held[0]
		f.mu.Unlock()
		f.finish(first, "right")
		begin := time.Now()
		for len(eventTypes(t, f.log, events.Filter{Types: []string{"ExecutionTimedOut"}})) == 0 {
			if time.Sleep(100 * time.Millisecond); time.Since(begin) > time.Minute {
				t.Fatal("who is dead is never stripped")
			}
		}
		if took := time.Since(begin); took > 3*time.Second {
			t.Errorf("stripped %v after the grace", took)
		}
		if s := f.state(id); s.Phase != job.Open {
			t.Errorf("job is %v", s.Phase)
		}
		woke, forgiven := f.host.Paused()
		if stats, err := f.host.Stats(t.Context()); err != nil || stats.Pauses != 1 || forgiven.Sub(woke).Round(time.Second) != 9*time.Second {
			t.Errorf("%d pauses, %v; forgiven for %v", stats.Pauses, err, forgiven.Sub(woke))
		}
		f.closeInBubble()
	})
}
