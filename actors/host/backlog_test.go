package host

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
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

// began is where a job was submitted.
func submittedAt(t *testing.T, log events.Log, id string) events.Position {
	t.Helper()
	for r, err := range log.Read(t.Context(), actors.JobAddress(id).Stream(), events.Span{Limit: 1}) {
		if err != nil {
			t.Fatal(err)
		}
		return r.Pos
	}
	t.Fatalf("job %s has no facts", id)
	return 0
}

// inMemory waits until so many jobs are in line, and so many entities in memory.
func (f *fixture) waitForCounts(waiting, entities int) {
	f.t.Helper()
	waitFor(f.t, func() bool {
		s, err := f.host.Stats(f.t.Context())
		if err != nil {
			f.t.Fatal(err)
		}
		return s.Dispatch.WaitingJobs == waiting && s.Entities == entities && s.Recovering == 0
	})
}

// readCounter counts how often a job is read by itself.
type readCounter struct {
	events.Log
	jobs atomic.Int64
}

func (l *readCounter) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if strings.HasPrefix(stream, actors.JobType+"-") {
		l.jobs.Add(1)
	}
	return l.Log.Read(ctx, stream, span)
}

// TestOpenJobsAfterARestart: jobs that nobody had are in line without being in memory, however the log is read, and all are
// decided once. Of some a worker has a slot, and one was cancelled when the list of open jobs was old.
func TestOpenJobsAfterARestart(t *testing.T) {
	for _, way := range []string{"read in one go", "read one by one"} {
		t.Run(way, func(t *testing.T) {
			const jobs, held = 200, 5
			log := memlog.New()
			f := newFixture(t, log, nil)
			given := make(chan actors.Task, 2*jobs)
			f.onDeliver = func(task actors.Task) { given <- task }
			f.host.Start(t.Context(), Open{})
			var open []string
			for i := range jobs {
				open = append(open, f.submit(i))
			}
			one := anyWorker(0)
			one.Credits = held
			f.host.WorkerReady(one)
			for range held {
				<-given
			}
			cancelled := open[jobs-1]
			if _, err := f.host.Do(t.Context(), actors.JobAddress(cancelled), &eventv1.Command{Kind: &eventv1.Command_CancelJob{
				CancelJob: &eventv1.CancelJob{By: "somebody", Reason: "not needed"},
			}}); err != nil {
				t.Fatal(err)
			}
			<-f.decided
			f.close()

			again := Open{Jobs: open}
			if way == "read in one go" {
				again.Since = submittedAt(t, log, open[0])
			}
			counter := &readCounter{Log: log}
			g := newFixture(t, counter, nil)
			g.host.Start(t.Context(), again)
			g.waitForCounts(jobs-1, 2*held) // jobs of which somebody has a slot, and that slot
			if n := counter.jobs.Load(); (n < jobs) != (again.Since > 0) {
				t.Errorf("%d jobs were read by themselves", n)
			}
			g.onDeliver = func(task actors.Task) { g.finish(task, "right") }
			g.mu.Lock()
			restored := slices.Clone(g.restored)
			g.mu.Unlock()
			if len(restored) != held {
				t.Errorf("%d attempts were restored, want %d", len(restored), held)
			}
			for _, task := range restored {
				g.finish(task, "right")
			}
			g.host.WorkerReady(anyWorker(0))
			g.host.WorkerReady(anyWorker(1))
			for range jobs - 1 {
				<-g.decided
			}
			g.close()
			for _, id := range open {
				if s := g.state(id); s.Phase != job.Verified && id != cancelled {
					t.Errorf("job %s is %v", id, s.Phase)
				}
			}
			if n := len(eventTypes(t, log, events.Filter{Types: []string{"AssignmentDispatched"}})); n != 2*(jobs-1) {
				t.Errorf("%d attempts, want %d", n, 2*(jobs-1))
			}
		})
	}
}

// TestJobsThatWaitLeaveMemory: nobody has had them for long. Who is cancelled meanwhile is given to nobody, the others are
// when a worker comes.
func TestWaitingJobsAreEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, memlog.New(), nil)
		f.onDeliver = func(task actors.Task) { f.finish(task, "right") }
		f.host.Start(t.Context(), Open{})
		var ids []string
		for i := range 20 {
			ids = append(ids, f.submit(i))
		}
		f.waitForCounts(20, 20)
		time.Sleep(evictWaitingAfter + 2*evictWaitingEvery)
		f.waitForCounts(20, 0)
		if lines, err := f.host.Explain(t.Context(), ids[0]); err != nil || len(lines) == 0 || lines[0] != "waiting for 2 of 2 workers: no worker is connected" {
			t.Errorf("waits because %q, %v", lines, err)
		}
		if _, err := f.host.Do(t.Context(), actors.JobAddress(ids[0]), &eventv1.Command{Kind: &eventv1.Command_CancelJob{
			CancelJob: &eventv1.CancelJob{By: "somebody", Reason: "not needed"},
		}}); err != nil {
			t.Fatal(err)
		}
		f.addWorkers(2)
		for range ids {
			<-f.decided
		}
		f.close()
		for i, id := range ids {
			want := job.Verified
			if i == 0 {
				want = job.Cancelled
			}
			if s := f.state(id); s.Phase != want {
				t.Errorf("job %d is %v, want %v", i, s.Phase, want)
			}
		}
		time.Sleep(3 * time.Second) // the actor system's throttle goroutine ends
	})
}

// TestTheNewestRestFirst: of more jobs than may wait in memory, those that are served last leave.
func TestNewestWaitingJobsAreEvictedFirst(t *testing.T) {
	now := time.Unix(1000, 0)
	d := &dispatcher{jobs: map[string]*openJob{}}
	for i := range maxResidentWaiting + 3 {
		d.jobs[fmt.Sprint("job", i)] = &openJob{since: now.Add(time.Duration(i) * time.Microsecond)}
	}
	d.jobs["old"] = &openJob{since: now.Add(-evictWaitingAfter)}
	d.jobs["old, in somebody's hands"] = &openJob{since: now.Add(-evictWaitingAfter), placed: 1}
	got := d.jobsToEvict(now.Add(time.Second))
	slices.Sort(got)
	want := []string{fmt.Sprint("job", maxResidentWaiting), fmt.Sprint("job", maxResidentWaiting+1), fmt.Sprint("job", maxResidentWaiting+2), "old"}
	if !slices.Equal(got, want) {
		t.Errorf("%q leave, want %q", got, want)
	}
	if len(d.jobs) != maxResidentWaiting+1 {
		t.Errorf("%d jobs stay, want %d", len(d.jobs), maxResidentWaiting+1)
	}
}
