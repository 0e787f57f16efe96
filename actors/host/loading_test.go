package host

import (
	"context"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// slowSlots is a log that is slow to read slot 0 of each job, and blocks appends of the event type
// refuse.
type slowSlots struct {
	events.Log
	refuse string
}

func (l *slowSlots) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if strings.HasPrefix(stream, actors.AssignmentType) && strings.HasSuffix(stream, "-0") {
		time.Sleep(50 * time.Millisecond)
	}
	return l.Log.Read(ctx, stream, span)
}

func (l *slowSlots) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	if evs[0].Type == l.refuse {
		<-ctx.Done()
		return events.Appended{}, ctx.Err()
	}
	return l.Log.Append(ctx, stream, want, evs...)
}

// After a restart, a worker that holds or has returned one slot of a job does not get the other,
// even if the waiting slot is loaded first.
func TestOneSlotForAWorkerAfterARestart(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for name, returned := range map[string]bool{"in flight": false, "returned but not recorded by the job": true} {
		t.Run(name, func(t *testing.T) {
			log := &slowSlots{Log: memlog.New()}
			if returned {
				log.refuse = "ReplicaReturned"
			}
			f := newFixture(t, log, func(c *Config) { c.AppendTimeout = time.Hour })
			given := make(chan actors.Task, 10)
			f.onDeliver = func(task actors.Task) {
				if returned {
					f.finish(task, "right")
				}
				given <- task
			}
			f.host.Start(t.Context(), Open{})
			f.addWorkers(1)
			id := f.submit(1)
			first := <-given
			if returned {
				waitFor(t, func() bool {
					return len(eventTypes(t, log, events.Filter{Types: []string{"ResultReturned"}})) == 1
				})
			}
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			_ = f.host.Close(ctx) // The blocked append is lost, as in a crash.

			// Use a new wrapper, because the first host may still be running.
			g := newFixture(t, &slowSlots{Log: log.Log}, nil)
			again := make(chan actors.Task, 10)
			g.onDeliver = func(task actors.Task) { again <- task }
			g.addWorkers(1)
			g.host.Start(t.Context(), Open{Jobs: []string{id}})
			waitFor(t, func() bool {
				s, err := g.host.Stats(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				return s.Dispatch.WaitingJobs == 1
			})
			g.host.WorkerReady(anyWorker(1))
			if second := <-again; second.Slot == first.Slot || string(second.Worker) != string(key(1)) {
				t.Errorf("slot %d was given to worker %x; want the other slot, and the other worker", second.Slot, second.Worker[:1])
			}
			g.close()
		})
	}
}
