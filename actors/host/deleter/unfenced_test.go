package deleter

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
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// An unfencedLog has only the operations of EventStoreDB. It can delay one append.
type unfencedLog struct {
	events.Log
	late          atomic.Pointer[lateAppend]
	deletionReads atomic.Int64
}

// A lateAppend describes the next append that begins with an event of a given type.
type lateAppend struct {
	eventType string
	delay     time.Duration
	timesOut  bool // whether its answer is lost
}

func (l *unfencedLog) Append(ctx context.Context, stream string, want events.Expect, drafts ...events.Draft) (events.Appended, error) {
	late := l.late.Load()
	if late == nil || drafts[0].Type != late.eventType {
		return l.Log.Append(ctx, stream, want, drafts...)
	}
	l.late.Store(nil)
	time.Sleep(late.delay)
	at, err := l.Log.Append(context.WithoutCancel(ctx), stream, want, drafts...)
	if late.timesOut {
		return events.Appended{}, events.ErrUnavailable
	}
	return at, err
}

func (l *unfencedLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if strings.HasPrefix(stream, actors.DeletionType) {
		l.deletionReads.Add(1)
	}
	return l.Log.Read(ctx, stream, span)
}

func newUnfencedWorld(t *testing.T) (*world, *unfencedLog) {
	w := newWorld(t)
	log := &unfencedLog{Log: w.log}
	w.hostLog = log
	w.gateLog = log
	return w, log
}

// replacedDuring calls send, which has the member append late. Meanwhile another process, which does not wait for the
// member, deletes the only other work that uses secret.
func (m *member) replacedDuring(send func() error) error {
	m.ended("old", "ann", secret)
	answer := make(chan error, 1)
	go func() { answer <- send() }()
	time.Sleep(time.Millisecond)
	successor := m.start("successor", true)
	id := successor.deleteTenant("ann")
	time.Sleep(2 * time.Minute)
	successor.outcome(id)
	return <-answer
}

func TestLateSubmissionIsAcknowledgedOnlyWithItsInput(t *testing.T) {
	for delay, want := range map[time.Duration]error{400 * time.Millisecond: nil, time.Minute: actors.ErrErasing} {
		synctest.Test(t, func(t *testing.T) {
			w, log := newUnfencedWorld(t)
			m := w.start("a", false)
			err := m.replacedDuring(func() error {
				log.late.Store(&lateAppend{eventType: "JobSubmitted", delay: delay})
				return m.submit("new", "bob", secret)
			})
			if !errors.Is(err, want) {
				t.Errorf("after %v, the submission returns %v, want %v", delay, err, want)
			}
			if err != nil {
				if !errors.Is(err, host.ErrFenced) {
					t.Errorf("the error of a recorded submission is that of one without effect: %v", err)
				}
				m.put(secret)
				w.must(m.submit("new", "bob", secret))
			}
			if !w.has(secret) {
				t.Errorf("after %v, the input of an acknowledged job is erased", delay)
			}
		})
	}
}

func TestLateResultIsAcknowledgedOnlyWithItsOutput(t *testing.T) {
	for _, timesOut := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w, log := newUnfencedWorld(t)
			m := w.start("a", false)
			task := m.running("new", "bob")
			send := func() error {
				return m.do(actors.SlotAddress(task.Job, task.Slot), &eventv1.Command{
					Kind: &eventv1.Command_ReturnResult{ReturnResult: &eventv1.ReturnResult{
						Token: task.Token, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Output: refOf(secret),
					}},
				})
			}
			log.late.Store(&lateAppend{eventType: "ResultReturned", delay: time.Minute, timesOut: timesOut})
			err := m.replacedDuring(send)
			if timesOut { // The gateway repeats the command without storing the output again.
				err = send()
			}
			if !errors.Is(err, actors.ErrErasing) {
				t.Fatalf("timeout %t: the worker gets %v, and its output is stored: %t", timesOut, err, w.has(secret))
			}
			m.put(secret)
			if err := send(); !errors.Is(err, assignment.ErrDuplicate) {
				t.Errorf("timeout %t: the repeated result gets %v", timesOut, err)
			}
		})
	}
}

func TestSlowAppendOfOtherContentIsAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, log := newUnfencedWorld(t)
		m := w.start("a", false)
		m.put("other")
		w.must(m.replacedDuring(func() error {
			log.late.Store(&lateAppend{eventType: "ContentClaimed", delay: time.Minute})
			return m.claim("bob", "other")
		}))
	})
}

func TestPromptAppendIsAcknowledgedWithoutARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, log := newUnfencedWorld(t)
		m := w.start("a", false)
		time.Sleep(time.Minute + 7*time.Second + time.Millisecond)
		before := log.deletionReads.Load()
		m.ended("new", "bob", secret)
		if reads := log.deletionReads.Load() - before; reads != 0 {
			t.Errorf("the submission has read the deletions %d times", reads)
		}
	})
}
