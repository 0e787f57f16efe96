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
)

// slowSlots is a log that is slow to read the first slots of jobs, and refuses to write some types.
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

// TestOneSlotForAWorkerAfterARestart: a worker that has a slot of a job, or has returned one, gets no other although the slot
// that waits is loaded first.
func TestOneSlotForAWorkerAfterARestart(t *testing.T) {
	for name, returned := range map[string]bool{"in its hands": false, "returned, and the job has not heard of it": true} {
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
			_ = f.host.Close(ctx) // what it could not write is lost, as if it were killed

			g := newFixture(t, &slowSlots{Log: log.Log}, nil) // the first one may still be at work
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
