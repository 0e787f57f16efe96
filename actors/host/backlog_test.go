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
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// submittedAt returns the log position of a job's first fact.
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

// waitForCounts waits until recovery is complete, with the given numbers of waiting jobs and of
// entities in memory.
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

// A readCounter counts the reads of individual job streams.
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

// After a restart, jobs that were never dispatched are queued without actors, by either method of
// reading the log, and every job is decided once. Some jobs have a slot in flight, and one was
// cancelled after the list of open jobs was made.
func TestOpenJobsAfterARestart(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for _, way := range []string{"sequential scan", "job by job"} {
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
			if way == "sequential scan" {
				again.Since = submittedAt(t, log, open[0])
			}
			counter := &readCounter{Log: log}
			g := newFixture(t, counter, nil)
			g.host.Start(t.Context(), again)
			g.waitForCounts(jobs-1, 2*held) // Each job with a slot in flight is in memory, and so is that slot.
			if n := counter.jobs.Load(); (n < jobs) != (again.Since > 0) {
				t.Errorf("%d jobs were read individually", n)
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

// Jobs that wait long for a worker are evicted. They are dispatched when workers connect, except
// for one that was cancelled meanwhile.
func TestWaitingJobsAreEvicted(t *testing.T) {
	t.Parallel()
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
			t.Errorf("explanation %q, error %v", lines, err)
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
		time.Sleep(3 * time.Second) // Let the actor system's throttle goroutine end.
	})
}

// If too many waiting jobs are in memory, those that will be served last are evicted.
func TestNewestWaitingJobsAreEvictedFirst(t *testing.T) {
	t.Parallel()
	now := time.Unix(1000, 0)
	d := &dispatcher{jobs: map[string]*openJob{}}
	for i := range maxResidentWaiting + 3 {
		d.jobs[fmt.Sprint("job", i)] = &openJob{since: now.Add(time.Duration(i) * time.Microsecond)}
	}
	d.jobs["old"] = &openJob{since: now.Add(-evictWaitingAfter)}
	d.jobs["old, dispatched"] = &openJob{since: now.Add(-evictWaitingAfter), placed: 1}
	got := d.jobsToEvict(now.Add(time.Second))
	slices.Sort(got)
	want := []string{fmt.Sprint("job", maxResidentWaiting), fmt.Sprint("job", maxResidentWaiting+1), fmt.Sprint("job", maxResidentWaiting+2), "old"}
	if !slices.Equal(got, want) {
		t.Errorf("evicted %q, want %q", got, want)
	}
	if len(d.jobs) != maxResidentWaiting+1 {
		t.Errorf("%d jobs stay, want %d", len(d.jobs), maxResidentWaiting+1)
	}
}
