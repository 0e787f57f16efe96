package host

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// timedReferee is an honestReferee whose runs take some time.
type timedReferee struct {
	takes time.Duration
	runs  atomic.Int64
}

func (r *timedReferee) Run(ctx context.Context, spec *eventv1.JobSpec, check bool) *eventv1.RecordReferee {
	r.runs.Add(1)
	select {
	case <-time.After(r.takes):
	case <-ctx.Done():
	}
	return honestReferee{}.Run(ctx, spec, check)
}

// moduleOfSize is a blob store in which every blob has that many bytes.
type moduleOfSize struct {
	Blobs
	size int
}

func (m moduleOfSize) Get(context.Context, [32]byte) ([]byte, error) {
	return make([]byte, m.size), nil
}

// For five minutes, worker 0 loses every task, and the other workers answer at once.
func TestOnlyConfirmedFailuresQuarantine(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for name, c := range map[string]struct {
		failure     string // empty if the tasks time out
		answer      string
		referee     time.Duration
		module      int
		timeoutMs   uint32 // the deployment's longest execution timeout; that of the jobs is 400
		quarantined bool
	}{
		"broken worker":    {"broken", "right", time.Millisecond, 10 << 20, 400, true},
		"stalled worker":   {"", "right", time.Millisecond, 100 << 10, 400, true},
		"colluders":        {"broken", "garbage", time.Millisecond, 100 << 10, 400, false},
		"slow module":      {"", "right", 8 * time.Second, 100 << 10, 400, false},
		"blob unavailable": {"fetch blob 01020304: HTTP status 503", "right", time.Millisecond, 100 << 10, 400, false},
		"impatient client": {"", "right", time.Millisecond, 100 << 10, 60_000, false},
		"long download":    {"", "right", time.Millisecond, 10 << 20, 400, false},
	} {
		run := func(t *testing.T) {
			referee := &timedReferee{takes: c.referee}
			deployed := policy.Default()
			deployed.Standard.MaxExecutionTimeoutMs = c.timeoutMs
			f := newFixture(t, memlog.New(), func(cfg *Config) {
				cfg.Referee, cfg.Rooms, cfg.Blobs = referee, rooms.Of, moduleOfSize{size: c.module}
				cfg.Policy = func() *eventv1.Policy { return deployed }
			})
			defer f.closeInBubble()
			f.onDeliver = func(task actors.Task) {
				f.ack(task)
				switch {
				case !bytes.Equal(task.Worker, key(0)):
					f.finish(task, c.answer)
				case c.failure != "":
					f.host.Tell(actors.SlotAddress(task.Job, task.Slot), &eventv1.Command{Kind: &eventv1.Command_StripSlot{
						StripSlot: &eventv1.StripSlot{Token: task.Token, Reason: eventv1.StripReason_STRIP_REASON_WORKER_FAILED, Detail: c.failure},
					}}, nil)
				}
			}
			f.host.Start(t.Context(), Open{})
			do := func(to actors.Address, cmd *eventv1.Command) any {
				reply, err := f.host.Do(t.Context(), to, cmd)
				if err != nil {
					t.Fatal(err)
				}
				return reply
			}
			failing := actors.WorkerAddress(key(0))
			do(failing, &eventv1.Command{Kind: &eventv1.Command_ConnectWorker{ConnectWorker: &eventv1.ConnectWorker{Key: key(0), Session: key(0)[:16]}}})
			f.addWorkers(3)
			for n := range 300 {
				id, cmd := submission(n)
				job := cmd.GetSubmitJob()
				job.Spec.Module, job.Policy.Referee = key(9), eventv1.RefereeMode_REFEREE_MODE_ON_NO_QUORUM
				// The tasks must time out before they are taken back or get a spare.
				job.Policy.MinExecutionTimeoutMs, job.Policy.MaxExecutionTimeoutMs = 200, 400
				do(actors.JobAddress(id), cmd)
				time.Sleep(time.Second)
			}
			s := do(failing, &eventv1.Command{Kind: &eventv1.Command_CheckStanding{CheckStanding: &eventv1.CheckStanding{}}}).(worker.Standing)
			if (s.Quarantine != nil) != c.quarantined {
				t.Errorf("the quarantine is %v", s.Quarantine)
			}
			if busy := time.Duration(referee.runs.Load()-1) * c.referee; busy > 30*time.Second {
				t.Errorf("the referee worked for more than %s", busy)
			}
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, run) })
	}
}
