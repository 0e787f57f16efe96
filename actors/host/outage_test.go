package host

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A remoteLog simulates a log behind an unreliable network. During an outage, calls hang and then
// fail, and some appends are written nevertheless.
type remoteLog struct {
	events.Log
	mu    sync.Mutex
	down  chan struct{} // non-nil during an outage, and closed at its end
	hang  time.Duration
	calls int
}

func (l *remoteLog) setDown(down bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case down && l.down == nil:
		l.down = make(chan struct{})
	case !down && l.down != nil:
		close(l.down)
		l.down = nil
	}
}

// call simulates the network for one call. During an outage it hangs and fails, but every third
// call still reaches the server.
func (l *remoteLog) call(ctx context.Context) (reachedServer bool, err error) {
	l.mu.Lock()
	down := l.down
	l.calls++
	reachedServer = l.calls%3 == 0
	l.mu.Unlock()
	if down == nil {
		return true, nil
	}
	if ctxtime.Sleep(ctx, l.hang) != nil {
		return false, ctx.Err()
	}
	return reachedServer, fmt.Errorf("%w: no connection", events.ErrUnavailable)
}

func (l *remoteLog) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	reachedServer, err := l.call(ctx)
	if !reachedServer {
		return events.Appended{}, err
	}
	at, appendErr := l.Log.Append(ctx, stream, want, evs...)
	if err != nil {
		return events.Appended{}, err
	}
	return at, appendErr
}

func (l *remoteLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		if _, err := l.call(ctx); err != nil {
			yield(events.Record{}, err)
			return
		}
		l.Log.Read(ctx, stream, span)(yield)
	}
}

func (l *remoteLog) Head(ctx context.Context) (events.Position, error) {
	if _, err := l.call(ctx); err != nil {
		return 0, err
	}
	return l.Log.Head(ctx)
}

// TestOutagesOfTheLog makes the log unavailable several times while clients submit and workers
// compute. No job may be lost or verified twice, and no worker may be blamed.
func TestOutagesOfTheLog(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for _, hang := range []time.Duration{0, 3 * time.Second} {
		t.Run(fmt.Sprintf("calls hang %v", hang), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { outages(t, hang) })
		})
	}
}

func outages(t *testing.T, hang time.Duration) {
	log := &remoteLog{Log: memlog.New(), hang: hang}
	f := newFixture(t, log, nil)
	f.onDeliver = func(task actors.Task) {
		go func() { // The worker is slow, but within its timeout.
			f.ack(task)
			time.Sleep(1500 * time.Millisecond)
			f.finish(task, "right")
		}()
	}
	f.host.Start(t.Context(), Open{})
	f.addWorkers(8)
	const jobs = 200
	var submitted sync.WaitGroup
	for i := range jobs {
		submitted.Go(func() {
			time.Sleep(time.Duration(i) * 100 * time.Millisecond)
			id, cmd := submission(i)
			p := cmd.GetSubmitJob().Policy
			p.AckTimeoutMs, p.MinExecutionTimeoutMs, p.MaxExecutionTimeoutMs = 1000, 2000, 2000
			for {
				_, err := f.host.Do(t.Context(), actors.JobAddress(id), cmd)
				if err == nil {
					return
				}
				if !errors.Is(err, events.ErrUnavailable) {
					t.Errorf("submission in an outage: %v", err)
					return
				}
				time.Sleep(200 * time.Millisecond)
			}
		})
	}
	for _, duration := range []time.Duration{50 * time.Millisecond, 5 * time.Second, 700 * time.Millisecond, 40 * time.Second} {
		time.Sleep(2500 * time.Millisecond)
		log.setDown(true)
		time.Sleep(duration)
		log.setDown(false)
	}
	submitted.Wait()
	for range jobs {
		select {
		case <-f.decided:
		case <-time.After(10 * time.Hour):
			t.Fatal("a job is stuck")
		}
	}
	if got := len(eventTypes(t, log, events.Filter{Types: []string{"TaskVerified"}})); got != jobs {
		t.Errorf("%d verdicts for %d jobs", got, jobs)
	}
	if got := eventTypes(t, log, events.Filter{Types: []string{"AssignmentStripped", "AckTimedOut", "ExecutionTimedOut"}}); len(got) != 0 {
		t.Errorf("workers were blamed for the log's outages: %v", got)
	}
	forEachFact(t, log, func(r events.Record, result *eventv1.ResultReturned) {
		if result.RunMs != 1500 {
			t.Errorf("%s: a task of 1500 ms ran for %d ms", r.Stream, result.RunMs)
		}
	})
	s, err := f.host.Stats(t.Context())
	if err != nil || s.Outages == 0 || s.LogAway || s.Panics != 0 {
		t.Errorf("%+v, %v", s, err)
	}
	f.closeInBubble()
	time.Sleep(time.Minute)
}

// The grace period after an outage ends, and a dead worker then loses its attempt.
func TestADeadWorkerIsStrippedAfterAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := &remoteLog{Log: memlog.New(), hang: time.Second}
		f := newFixture(t, log, func(c *Config) { c.ReconnectGrace = 4 * time.Second })
		f.host.Start(t.Context(), Open{})
		f.addWorkers(2)
		id, cmd := submission(1)
		cmd.GetSubmitJob().Policy.AckTimeoutMs = 2000
		if _, err := f.host.Do(t.Context(), actors.JobAddress(id), cmd); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		log.setDown(true)
		began := time.Now()
		time.Sleep(20 * time.Second) // The deadline expires during the outage.
		log.setDown(false)
		back := time.Now()
		for len(eventTypes(t, log.Log, events.Filter{Types: []string{"AssignmentStripped"}})) < 2 {
			if time.Sleep(100 * time.Millisecond); time.Since(began) > time.Hour {
				t.Fatal("the attempts were never taken from the dead workers")
			}
		}
		if took := time.Since(back); took < 4*time.Second || took > 10*time.Second {
			t.Errorf("the attempts were taken %v after the outage, want the grace period of 4 s", took)
		}
		f.closeInBubble()
		time.Sleep(time.Minute)
	})
}

// During an outage, Do fails at once, and a command sent with Tell is applied afterwards.
func TestCommandsInAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, commandsInAnOutage)
}

func commandsInAnOutage(t *testing.T) {
	log := eventstest.Faulty(memlog.New())
	f := newFixture(t, log, nil)
	f.host.Start(t.Context(), Open{})
	first := f.submit(1)
	end := log.Outage()
	id, cmd := submission(2)
	if _, err := f.host.Do(t.Context(), actors.JobAddress(id), cmd); !errors.Is(err, events.ErrUnavailable) {
		t.Errorf("submission in an outage: %v", err)
	}
	waitFor(t, f.host.health.inOutage)
	lines, err := f.host.Explain(t.Context(), first)
	if err != nil || len(lines) == 0 || !strings.Contains(lines[0], "the event log is away") {
		t.Errorf("explained in an outage: %q, %v", lines, err)
	}
	began := time.Now()
	for range 100 {
		if _, err := f.host.Do(t.Context(), actors.JobAddress(id), cmd); !errors.Is(err, events.ErrUnavailable) {
			t.Errorf("submission in an outage: %v", err)
		}
	}
	if took := time.Since(began); took > 2*time.Second {
		t.Errorf("100 refusals took %v", took)
	}
	told := make(chan error, 1)
	f.host.Tell(actors.JobAddress(first), &eventv1.Command{Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: "me", Reason: "test"}}},
		func(_ any, err error) { told <- err })
	select {
	case err := <-told:
		t.Errorf("answered in an outage: %v", err)
	case <-time.After(50 * time.Millisecond):
	}
	end()
	if err := <-told; err != nil {
		t.Errorf("after the outage: %v", err)
	}
	if to := <-f.decided; to.ID != first {
		t.Errorf("%s was cancelled", to.ID)
	}
	f.closeInBubble()
}

// Close does not wait for an unavailable log.
func TestCloseInAnOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, closeInAnOutage)
}

func closeInAnOutage(t *testing.T) {
	log := &remoteLog{Log: memlog.New(), hang: 30 * time.Second}
	f := newFixture(t, log, func(c *Config) { c.AppendTimeout = 100 * time.Millisecond })
	f.host.Start(t.Context(), Open{})
	f.addWorkers(2)
	ids := []string{f.submit(1), f.submit(2)}
	log.setDown(true)
	for _, id := range ids {
		f.host.Tell(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: "me", Reason: "test"}}}, nil)
	}
	waitFor(t, f.host.health.inOutage)
	began := time.Now()
	f.close()
	if took := time.Since(began); took > 5*time.Second {
		t.Errorf("close took %v", took)
	}
	time.Sleep(time.Minute) // Let the hanging calls and the actor system's throttle goroutine end.
}
