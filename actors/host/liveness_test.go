package host

import (
	"context"
	"errors"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// heldLog blocks appends to the streams with a prefix from hold until release, and counts reads.
type heldLog struct {
	events.Log
	prefix   string
	holding  atomic.Bool
	released chan struct{}
	reads    atomic.Int64
}

func newHeldLog(prefix string) *heldLog {
	return &heldLog{Log: memlog.New(), prefix: prefix, released: make(chan struct{})}
}

func (l *heldLog) hold()    { l.holding.Store(true) }
func (l *heldLog) release() { close(l.released) }

func (l *heldLog) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	if strings.HasPrefix(stream, l.prefix) && l.holding.Load() {
		<-l.released
	}
	return l.Log.Append(ctx, stream, want, evs...)
}

// Read takes a millisecond, so that virtual time advances even if entities load each other without end.
func (l *heldLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	l.reads.Add(1)
	time.Sleep(time.Millisecond)
	return l.Log.Read(ctx, stream, span)
}

// inBubble runs a test in virtual time on a started host, and closes the host afterwards.
func inBubble(t *testing.T, prefix string, edit func(*Config), test func(*fixture, *heldLog)) {
	synctest.Test(t, func(t *testing.T) {
		log := newHeldLog(prefix)
		f := newFixture(t, log, edit)
		f.host.Start(t.Context(), Open{})
		test(f, log)
		f.close()
		time.Sleep(3 * time.Second) // Let the actor system's throttle goroutine end.
	})
}

func (f *fixture) tasks() []actors.Task {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]actors.Task(nil), f.delivered...)
}

// fillMailbox repeats the submission of job 1 until the host refuses it.
func (f *fixture) fillMailbox(to actors.Address) {
	f.t.Helper()
	var busy atomic.Bool
	for range 2 * f.host.cfg.EntityMailbox {
		_, cmd := submission(1)
		f.host.Tell(to, cmd, func(_ any, err error) {
			if errors.Is(err, ErrBusy) {
				busy.Store(true)
			}
		})
	}
	if !busy.Load() {
		f.t.Error("a full mailbox did not refuse an external caller")
	}
}

func cancellation() *eventv1.Command {
	return &eventv1.Command{Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: "test", Reason: "test"}}}
}

func TestFullMailboxKeepsVote(t *testing.T) {
	t.Parallel()
	inBubble(t, "job-", nil, func(f *fixture, log *heldLog) {
		f.addWorkers(2)
		id := f.submit(1)
		time.Sleep(time.Second)
		log.hold()
		f.finish(f.tasks()[0], "right")
		time.Sleep(time.Second)
		f.fillMailbox(actors.JobAddress(id))
		f.finish(f.tasks()[1], "right")
		time.Sleep(time.Second)
		log.release()
		time.Sleep(time.Second)
		if phase := f.state(id).Phase; phase != job.Verified {
			f.t.Errorf("the job is %v, want it verified", phase)
		}
	})
}

func TestFullMailboxKeepsTimeout(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	inBubble(t, "assignment-", nil, func(f *fixture, log *heldLog) {
		f.addWorkers(1)
		f.submit(1)
		time.Sleep(time.Second)
		task := f.tasks()[0]
		log.hold()
		f.ack(task)
		time.Sleep(time.Second)
		slot := actors.SlotAddress(task.Job, task.Slot)
		f.fillMailbox(slot)
		waiting := func() int { return f.host.Shards()[f.host.shardOf(slot).index].Longest }
		before := waiting()
		time.Sleep(time.Until(time.UnixMicro(task.AckDeadlineUs)) + time.Second)
		if got := waiting(); got != before+1 {
			f.t.Errorf("%d commands wait after the deadline, want the %d from before and the timeout", got, before)
		}
		log.release()
	})
}

func TestRefusedSubmissionLeavesNoEmptyState(t *testing.T) {
	t.Parallel()
	inBubble(t, "", nil, func(f *fixture, _ *heldLog) {
		id := f.submit(1)
		time.Sleep(5 * time.Minute) // The open job is evicted.
		_, invalid := submission(1)
		invalid.GetSubmitJob().Spec.FuelLimit = 0
		refused, cancelled := make(chan error, 1), make(chan error, 1)
		f.host.Tell(actors.JobAddress(id), invalid, func(_ any, err error) {
			refused <- err
			f.host.Tell(actors.JobAddress(id), cancellation(), func(_ any, err error) { cancelled <- err })
		})
		if err := <-refused; !errors.Is(err, job.ErrRequestConflict) {
			f.t.Errorf("another spec under the id of an open job: %v", err)
		}
		if err := <-cancelled; err != nil {
			f.t.Errorf("cancel of an open job: %v", err)
		}
	})
}

// TestCancelledJobWithLateResultGoesIdle races a result with a cancellation, so that the slot has a
// result which the job never records. The job and the slot must not keep loading each other.
func TestCancelledJobWithLateResultGoesIdle(t *testing.T) {
	t.Parallel()
	inBubble(t, "job-", nil, func(f *fixture, log *heldLog) {
		f.addWorkers(2)
		id := f.submit(1)
		time.Sleep(time.Second)
		log.hold()
		f.host.Tell(actors.JobAddress(id), cancellation(), nil)
		f.finish(f.tasks()[0], "right")
		time.Sleep(time.Second)
		log.release()
		time.Sleep(time.Second)
		f.ack(f.tasks()[0]) // This loads the finished slot.
		time.Sleep(time.Second)
		before := log.reads.Load()
		time.Sleep(time.Second)
		if n := log.reads.Load() - before; n > 0 {
			f.t.Errorf("the idle host read %d streams in a second", n)
		}
	})
}

// The process stopped between a pipeline's cancellation and that of its jobs. After the restart, the outcome of a job
// reaches the pipeline just before the request to reopen it.
func TestCancellationOfAPipelineResumesBehindAnOutcome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log, blobs := newHeldLog(""), new(memBlobs)
		withPipelines := func(c *Config) { c.Rooms, c.Blobs = rooms.Of, blobs }
		f := newFixture(t, log, withPipelines)
		f.host.Start(t.Context(), Open{})
		if err := f.submitPipeline("cancelled", 3, false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		f.close()
		pipeline := actors.PipelineAddress(events.DeriveEntityID([]byte("cancelled")))
		cancelled := events.Draft{ID: events.ID{1}, Type: "PipelineCancelled"}
		if _, err := log.Append(t.Context(), pipeline.Stream(), events.Any, cancelled); err != nil {
			t.Fatal(err)
		}

		f = newFixture(t, log, withPipelines)
		f.host.Tell(pipeline, &eventv1.Command{Kind: &eventv1.Command_SettleJobs{SettleJobs: &eventv1.SettleJobs{}}}, nil)
		f.host.Start(t.Context(), Open{Pipelines: []string{pipeline.ID}})
		time.Sleep(time.Second)
		if got := eventTypes(t, log, events.Filter{Types: []string{"JobCancelled"}}); len(got) != 3 {
			t.Errorf("%d of 3 jobs were cancelled", len(got))
		}
		f.close()
		time.Sleep(3 * time.Second) // Let the actor systems' throttle goroutines end.
	})
}

func TestObserversAreNotifiedWhenReactPanics(t *testing.T) {
	t.Parallel()
	entityType := job.EntityType
	entityType.React = func(s job.State, facts []events.Fact) []actors.Effect {
		if len(facts) > 0 && s.Phase == job.Cancelled {
			panic("react failed")
		}
		return job.React(s, facts)
	}
	entityTypes := func(prefix string) (actors.Kind, bool) {
		if prefix == actors.JobType {
			return &entityType, true
		}
		return testEntityTypes(prefix)
	}
	inBubble(t, "", func(c *Config) { c.Rooms = entityTypes }, func(f *fixture, _ *heldLog) {
		id := f.submit(1)
		if _, err := f.host.Do(f.t.Context(), actors.JobAddress(id), cancellation()); err != nil {
			f.t.Errorf("the cancellation is durable, but its sender got %v", err)
		}
		time.Sleep(time.Second)
		if len(f.decided) != 1 {
			f.t.Errorf("observers were notified of %d cancellations, want 1", len(f.decided))
		}
	})
}

func TestOutagesAreNotCountedAsConflicts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := eventstest.Faulty(memlog.New())
		f := newFixture(t, log, nil)
		f.host.Start(t.Context(), Open{})
		id := f.submit(1)
		log.FailAppend(1, eventstest.NotPersisted)
		f.host.Tell(actors.JobAddress(id), cancellation(), nil)
		<-f.decided
		if s, err := f.host.Stats(t.Context()); err != nil || s.Conflicts != 0 || s.Outages != 1 {
			t.Errorf("%d conflicts and %d outages, want 0 and 1; error %v", s.Conflicts, s.Outages, err)
		}
		f.close()
		time.Sleep(3 * time.Second)
	})
}

// TestFullPostCommitQueueBlocksEntitiesNotTheLog stalls an observer. The log's callbacks must still
// return, and new appends must wait.
func TestFullPostCommitQueueBlocksEntitiesNotTheLog(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, eventstest.WithAhead(memlog.New(), 0), nil)
		f.host.Start(t.Context(), Open{})
		proceed := make(chan struct{})
		f.host.Observe(func(actors.Address, []events.Fact) { <-proceed })
		for i := range maxPostCommits + 10 {
			x := &postCommit{host: f.host}
			x.arrive()
			x.synced(nil) // The bubble deadlocks if this blocks.
			if i == 0 {
				synctest.Wait()
			}
		}
		id, cmd := submission(1)
		f.host.Tell(actors.JobAddress(id), cmd, nil)
		time.Sleep(time.Second)
		jobs := events.Filter{Streams: []string{"job-"}}
		if got := eventTypes(t, f.log, jobs); len(got) != 0 {
			t.Errorf("appended %v while the queue was full", got)
		}
		close(proceed)
		time.Sleep(time.Second)
		if got := eventTypes(t, f.log, jobs); len(got) != 1 {
			t.Errorf("appended %v after the queue had drained, want the submission", got)
		}
		f.close()
		time.Sleep(3 * time.Second)
	})
}

func TestTasksAreDeliveredWhenAnObserverPanics(t *testing.T) {
	t.Parallel()
	inBubble(t, "", nil, func(f *fixture, _ *heldLog) {
		f.host.Observe(func(to actors.Address, _ []events.Fact) {
			if to.Room == actors.AssignmentType {
				panic("observer failed")
			}
		})
		f.addWorkers(2)
		f.submit(1)
		time.Sleep(time.Second)
		if n := len(f.tasks()); n != 2 {
			f.t.Errorf("%d tasks were delivered, want 2", n)
		}
	})
}
