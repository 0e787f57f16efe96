package host

import (
	"bytes"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// submitChunks submits n similar jobs, as a pipeline does for its chunks.
func (f *fixture) submitChunks(n int) (ids []string) {
	f.t.Helper()
	for i := range uint32(n) {
		_, cmd := submission(0)
		spec := cmd.GetSubmitJob().Spec
		spec.Pipeline, spec.Chunk = events.DeriveEntityID([]byte("stragglers")), i
		ids = append(ids, pipeline.ChunkJobID(spec.Pipeline, true, 0, i))
		if _, err := f.host.Do(f.t.Context(), actors.JobAddress(ids[i]), cmd); err != nil {
			f.t.Fatal(err)
		}
	}
	return ids
}

// stallWorker makes worker 0 only acknowledge its tasks. The others finish theirs in 10 ms.
func (f *fixture) stallWorker() {
	f.onDeliver = func(task actors.Task) {
		f.ack(task)
		if !bytes.Equal(task.Worker, key(0)) {
			time.AfterFunc(10*time.Millisecond, func() { f.finish(task, "right") })
		}
	}
}

func (f *fixture) addSmallWorkers(n int) {
	for i := range n {
		w := anyWorker(i)
		w.Cores, w.Credits = 1, 4
		f.host.WorkerReady(w)
	}
}

// expectDecided waits for the end of n jobs, and checks that nothing is left of them.
func (f *fixture) expectDecided(n int, within time.Duration) {
	f.t.Helper()
	limit := time.After(within)
	for i := range n {
		select {
		case <-f.decided:
		case <-limit:
			f.t.Fatalf("%d of %d jobs are decided after %v", i, n, within)
		}
	}
	synctest.Wait()
	if s, err := f.host.Stats(f.t.Context()); err != nil || s.Dispatch.Jobs+s.Dispatch.InFlight+s.Tracked+s.Deadlines != 0 {
		f.t.Errorf("state is left: %+v, %v", s, err)
	}
}

func countEvents(t *testing.T, log events.Log, typ string) int {
	return len(eventTypes(t, log, events.Filter{Types: []string{typ}}))
}

func TestStalledWorkerIsBypassed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), nil)
		f.stallWorker()
		f.host.Start(t.Context(), Open{})
		f.addSmallWorkers(3)
		f.expectDecided(len(f.submitChunks(30)), 3*time.Second)
		got := [...]int{countEvents(t, f.log, "TaskVerified"), countEvents(t, f.log, "SpareOpened"), countEvents(t, f.log, "AssignmentStripped"), len(f.recalled)}
		if want := [...]int{30, 1, 3, 4}; got != want {
			t.Errorf("verdicts, spares, take-backs and recalls: %v, want %v", got, want)
		}
		f.closeInBubble()
	})
}

// Only the stalled worker's tasks are left at the restart, so the usual time must come from the log.
func TestStalledWorkerIsBypassedAfterRestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), nil)
		f.stallWorker()
		f.host.Start(t.Context(), Open{})
		f.addSmallWorkers(3)
		ids := f.submitChunks(30)
		time.Sleep(time.Second)
		left := len(ids) - len(f.decided)
		f.close()
		if left != 4 {
			t.Fatalf("%d jobs are open at the restart, want 4", left)
		}

		g := newFixture(t, f.log, func(c *Config) { c.ReconnectGrace = 5 * time.Second })
		g.stallWorker()
		g.host.Start(t.Context(), Open{Jobs: ids})
		g.addSmallWorkers(3)
		g.expectDecided(left, 7*time.Second)
		g.closeInBubble()
	})
}

// Each member has one worker, so late tasks and their spares run on borrowed workers.
func TestStalledWorkerIsBypassedInCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newTestCluster(t, 3)
		for i, p := range u.members {
			p.stallWorker()
			p.worker(i, 4)
		}
		begin := time.Now()
		u.waitVerified(u.members[1].submitChunks(60))
		if d, spares := time.Since(begin), countEvents(t, u.log, "SpareOpened"); d > 30*time.Second || spares == 0 {
			t.Errorf("verified after %v with %d spares", d, spares)
		}
		u.close()
	})
}

// A borrowed worker stalls once. Its own member does not know of the rest that follows, and keeps offering it as the only
// second worker that the jobs can get.
func TestRestOfTheOnlyBorrowedWorkerEndsEarly(t *testing.T) {
	soaktest.SkipShort(t)
	withLender(t, defaultConfig, func(u *testCluster, owner, lender *testMember) {
		t := u.t
		var stall atomic.Bool
		stalled := make(chan actors.Task, 1)
		for _, p := range u.members {
			p.onDeliver = func(task actors.Task) {
				if p.ack(task); p == lender && stall.CompareAndSwap(true, false) {
					stalled <- task
					return
				}
				time.AfterFunc(10*time.Second, func() { p.finish(task, "right") })
			}
		}
		owner.worker(0, 1)
		lender.worker(1, 1)
		owner.worker(2, 1) // With only two workers, neither can be late.
		ids := owner.submitChunks(12)
		for range 8 {
			<-owner.decided
		}
		owner.host.WorkerDrain(key(2), true)
		stall.Store(true)
		time.Sleep(time.Minute)
		late := <-stalled
		lender.host.Tell(actors.SlotAddress(late.Job, late.Slot), &eventv1.Command{Kind: &eventv1.Command_StripSlot{StripSlot: &eventv1.StripSlot{
			Token: late.Token, Reason: eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED,
		}}}, nil)
		begin := time.Now()
		u.waitVerified(ids)
		if d := time.Since(begin); d > 2*time.Minute { // The rest would last five minutes.
			t.Errorf("the jobs took %v after the stall", d)
		}
	})
}

// claimDownload acknowledges a task, and extends its deadline as a gateway does during a long download.
func (f *fixture) claimDownload(task actors.Task) {
	f.ack(task)
	extend := &eventv1.ExtendDeadline{Token: task.Token, TimeoutMs: 2 * task.ExecutionTimeoutMs}
	f.host.Tell(actors.SlotAddress(task.Job, task.Slot), story.Command(0, extend), nil)
}

// Both workers of a single job claim a download, so no run time shows that they are late.
func TestClaimedDownloadDelaysAJobOnlyUntilItsTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), nil)
		defer f.closeInBubble()
		tasks := make(chan actors.Task, 8)
		f.onDeliver = func(task actors.Task) { tasks <- task }
		f.host.Start(t.Context(), Open{})
		f.addSmallWorkers(4)
		f.submit(1)
		first := <-tasks
		begin := time.Now()
		f.claimDownload(first)
		f.claimDownload(<-tasks)
		timeout := time.Duration(first.ExecutionTimeoutMs) * time.Millisecond
		for range 2 {
			f.finish(<-tasks, "right")
			if waited := time.Since(begin); waited < timeout || waited > timeout+2*time.Second {
				t.Errorf("another worker received the job after %s, want %s", waited, timeout)
			}
		}
		f.expectDecided(1, time.Second)
	})
}

func TestTasksStayWhileEveryWorkerDownloads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), nil)
		defer f.closeInBubble()
		f.onDeliver = func(task actors.Task) {
			f.claimDownload(task)
			timeout := time.Duration(task.ExecutionTimeoutMs) * time.Millisecond
			time.AfterFunc(timeout+time.Minute+time.Millisecond, func() { f.finish(task, "right") })
		}
		f.host.Start(t.Context(), Open{})
		for i := range 4 {
			w := anyWorker(i)
			w.Credits = 1
			f.host.WorkerReady(w)
		}
		f.expectDecided(len(f.submitChunks(2)), 3*time.Hour)
		if n := countEvents(t, f.log, "SpareOpened"); n != 0 {
			t.Errorf("%d spares were opened", n)
		}
	})
}

func TestSlowSourceCausesFewSpares(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), nil)
		defer f.closeInBubble()
		tasks := make(chan actors.Task, 64)
		f.onDeliver = func(task actors.Task) {
			f.claimDownload(task)
			tasks <- task
		}
		f.host.Start(t.Context(), Open{})
		for i := range 60 {
			w := anyWorker(i)
			w.Credits = 1
			f.host.WorkerReady(w)
		}
		f.submitChunks(10)
		first := <-tasks
		time.Sleep(time.Duration(first.ExecutionTimeoutMs) * time.Millisecond * 3 / 2)
		if n := countEvents(t, f.log, "SpareOpened"); n != 4 {
			t.Errorf("%d spares were opened, want 4", n)
		}
	})
}
