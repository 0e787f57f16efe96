package deleter

import (
	"context"
	"errors"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A stallingLog lets an append to one stream time out. Until the append arrives, that stream cannot be read.
type stallingLog struct {
	events.Log
	stream  string
	arrive  func() error
	stalled atomic.Bool
}

func (l *stallingLog) Append(ctx context.Context, stream string, expect events.Expect, drafts ...events.Draft) (events.Appended, error) {
	if stream != l.stream || l.arrive != nil {
		return l.Log.Append(ctx, stream, expect, drafts...)
	}
	var kept []events.Draft // The host reuses its buffers.
	for _, d := range drafts {
		d.Data, d.Meta = append([]byte(nil), d.Data...), append([]byte(nil), d.Meta...)
		kept = append(kept, d)
	}
	l.arrive = func() error {
		defer l.stalled.Store(false)
		_, err := l.Log.Append(context.Background(), stream, expect, kept...)
		return err
	}
	l.stalled.Store(true)
	return events.Appended{}, events.ErrUnavailable
}

func (l *stallingLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if stream == l.stream && l.stalled.Load() {
		return func(yield func(events.Record, error) bool) { yield(events.Record{}, events.ErrUnavailable) }
	}
	return l.Log.Read(ctx, stream, span)
}

func TestRoundWaitsForAppendWithUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		log := &stallingLog{Log: w.log, stream: actors.JobAddress(idOf("new")).Stream()}
		w.hostLog = log
		m := w.start("a", true)
		m.ended("old", "ann", secret)
		if err := m.submit("new", "bob", secret); !errors.Is(err, events.ErrUnavailable) {
			t.Fatalf("the submission: %v", err)
		}
		time.Sleep(time.Second)
		id := m.deleteTenant("ann")
		time.Sleep(time.Minute)
		w.must(log.arrive())
		time.Sleep(time.Minute)
		if m.outcome(id); !w.has(secret) {
			t.Error("the input of an open job was erased")
		}
	})
}

func TestAppendThatArrivesAfterAReadHasMissedItKeepsItsContent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		log := &stallingLog{Log: w.log, stream: actors.JobAddress(idOf("new")).Stream()}
		w.hostLog = log
		m := w.start("a", true)
		m.ended("old", "ann", secret)
		if err := m.submit("new", "bob", secret); !errors.Is(err, events.ErrUnavailable) {
			t.Fatalf("the submission: %v", err)
		}
		log.stalled.Store(false)
		time.Sleep(time.Minute)
		id := m.deleteTenant("ann")
		time.Sleep(time.Minute)
		m.outcome(id)
		w.must(log.arrive())
		if !w.has(secret) {
			t.Error("the input of an open job was erased")
		}
	})
}

func TestErasureIsFencedByATakeover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		paused := make(chan logread.Fence, 1)
		w.beforeErasure(func(ctx context.Context, _ [][32]byte) error {
			paused <- logread.FenceOf(ctx)
			<-ctx.Done()
			return ctx.Err()
		})
		w.listMember(&eventv1.MemberJoined{Who: &eventv1.MemberId{Node: "a", Run: 1}})
		a := w.start("a", true)
		a.ended("old", "ann", secret)
		a.deleteTenant("ann")
		first := <-paused
		w.must(first.Check(t.Context()))
		w.listMember(&eventv1.MemberLost{Who: &eventv1.MemberId{Node: "a", Run: 1}})
		w.start("b", true)
		w.must((<-paused).Check(t.Context()))
		if err := first.Check(t.Context()); !errors.Is(err, logread.ErrFencePassed) {
			t.Errorf("the replaced member may still erase: %v", err)
		}
	})
}
