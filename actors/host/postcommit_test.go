package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A manualSyncLog assigns positions at once, and syncs only when the test calls sync or the host
// waits for it.
type manualSyncLog struct {
	*memlog.Log
	mu       sync.Mutex
	waiting  []func(error)
	appended sync.Cond
}

func newManualSyncLog() *manualSyncLog {
	l := &manualSyncLog{Log: memlog.New()}
	l.appended.L = &l.mu
	return l
}

func (l *manualSyncLog) AppendAhead(
	ctx context.Context, stream string, want events.Expect, synced func(error), evs ...events.Draft,
) (events.Appended, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, err := l.Append(ctx, stream, want, evs...)
	if err == nil {
		l.waiting = append(l.waiting, synced)
		l.appended.Broadcast()
	}
	return at, err
}

// sync waits until n appends are pending, and completes all pending appends with err.
func (l *manualSyncLog) sync(n int, err error) {
	l.mu.Lock()
	for len(l.waiting) < n {
		l.appended.Wait()
	}
	waiting := l.waiting
	l.waiting = nil
	l.mu.Unlock()
	for _, synced := range waiting {
		synced(err)
	}
}

func (l *manualSyncLog) Synced(context.Context) error {
	l.sync(0, nil)
	return nil
}

func (l *manualSyncLog) StreamSynced(ctx context.Context, _ string) error { return l.Synced(ctx) }

// TestRepliesAndTasksWaitForSync submits a job to a log that does not sync. The slots are assigned
// in the log, but the client gets no reply and the workers get no tasks until the sync.
func TestRepliesAndTasksWaitForSync(t *testing.T) {
	t.Parallel()
	log := newManualSyncLog()
	f := newFixture(t, log, nil)
	delivered := make(chan actors.Task, 2)
	f.onDeliver = func(task actors.Task) { delivered <- task }
	f.host.Start(t.Context(), Open{})
	f.addWorkers(2)
	id, cmd := submission(1)
	answered := make(chan error, 1)
	f.host.Tell(actors.JobAddress(id), cmd, func(_ any, err error) { answered <- err })
	log.mu.Lock()
	for len(log.waiting) < 4 { // the shard, the job and its two slots
		log.appended.Wait()
	}
	log.mu.Unlock()
	select {
	case err := <-answered:
		t.Errorf("the client got a reply before the sync: %v", err)
	case <-delivered:
		t.Error("a worker got a task before the sync")
	default:
	}
	log.sync(4, nil)
	if err := <-answered; err != nil {
		t.Fatal(err)
	}
	for range 2 {
		f.finish(<-delivered, "right")
	}
	log.sync(4, nil) // two results, and the job's two decisions on them
	<-f.decided
	f.close()
	if s := f.state(id); s.Phase != job.Verified {
		t.Errorf("job is %v", s.Phase)
	}
}

// A duplicate submission writes nothing, but its reply confirms the job, so it must wait until the
// first submission is durable.
func TestDuplicateSubmissionWaitsForSync(t *testing.T) {
	t.Parallel()
	log := newManualSyncLog()
	f := newFixture(t, log, nil)
	f.host.Start(t.Context(), Open{})
	defer f.close()
	id, first := submission(1)
	_, repeat := submission(1)
	f.host.Tell(actors.JobAddress(id), first, nil)
	_, err := f.host.Do(t.Context(), actors.JobAddress(id), repeat)
	log.mu.Lock()
	defer log.mu.Unlock()
	if err != nil || len(log.waiting) > 0 {
		t.Errorf("got the reply %v while %d appends were not durable", err, len(log.waiting))
	}
}

// A caller that waits for a sync gets the error if the sync fails.
func TestCallerGetsSyncError(t *testing.T) {
	t.Parallel()
	log := newManualSyncLog()
	f := newFixture(t, log, nil)
	f.host.Start(t.Context(), Open{})
	id, cmd := submission(1)
	answered := make(chan error, 1)
	f.host.Tell(actors.JobAddress(id), cmd, func(_ any, err error) { answered <- err })
	log.sync(2, fmt.Errorf("%w: disk failure", events.ErrUnavailable)) // the shard and the job
	if err := <-answered; !errors.Is(err, events.ErrUnavailable) {
		t.Errorf("the client got %v, want ErrUnavailable", err)
	}
	f.close()
}

// TestReloadedSlotSeesUnsyncedFacts sends an acknowledgement right after each result. The slot has
// left memory by then, and its result may not be on disk yet.
func TestReloadedSlotSeesUnsyncedFacts(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	log, err := pebblelog.Open(t.TempDir(), pebblelog.Options{Logger: slog.New(slog.NewTextHandler(io.Discard, nil))})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	f := newFixture(t, log, nil)
	const jobs = 200
	again := make(chan error, 2*jobs)
	f.onDeliver = func(task actors.Task) {
		f.finish(task, "right")
		f.host.Tell(actors.SlotAddress(task.Job, task.Slot), &eventv1.Command{Kind: &eventv1.Command_AckTask{
			AckTask: &eventv1.AckTask{Token: task.Token},
		}}, func(_ any, err error) { again <- err })
	}
	f.host.Start(t.Context(), Open{})
	f.addWorkers(2)
	for i := range jobs {
		_, cmd := submission(i)
		f.host.Tell(actors.JobAddress(events.DeriveEntityID([]byte("test"), fmt.Append(nil, i))), cmd, nil)
	}
	for range 2 * jobs {
		if err := <-again; !errors.Is(err, assignment.ErrDuplicate) {
			t.Errorf("acknowledgement after the result: %v, want ErrDuplicate", err)
		}
	}
	for range jobs {
		select {
		case <-f.decided:
		case <-time.After(testTimeout):
			t.Fatal("a job has no verdict")
		}
	}
	f.close()
	if n := len(eventTypes(t, log, events.Filter{Types: []string{"TaskVerified"}})); n != jobs {
		t.Errorf("%d verdicts, want one per job", n)
	}
}
