package kurrent_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// dropAll makes the next drop, which moves the horizon to the head of the log.
func dropAll(t *testing.T, log events.Log, state []byte, cuts ...events.Cut) {
	t.Helper()
	previous, err := logread.Horizon(t.Context(), log)
	head, headErr := log.Head(t.Context())
	d := eventstest.DropOf(t, log, previous.GetNumber()+1, cuts...)
	base, baseErr := logread.EncodeBase(&eventv1.HistoryBase{Number: d.Number, Position: uint64(head)}, []logread.State{{Name: "s", Data: state}})
	d.Base = base
	if err := errors.Join(err, headErr, baseErr, log.(events.Dropper).Drop(t.Context(), d)); err != nil {
		t.Error(err)
	}
}

func appendMany(t *testing.T, log events.Log, stream string, n int) {
	drafts := make([]events.Draft, n)
	for i := range drafts {
		drafts[i] = eventstest.Draft("A")
	}
	if _, err := log.Append(t.Context(), stream, events.Any, drafts...); err != nil {
		t.Error(err)
	}
}

// interruptedLog calls a function before the server reads the page of the stream "s" that begins at a revision.
type interruptedLog struct {
	*memlog.Log
	at        uint64
	interrupt atomic.Pointer[func()]
}

func (l *interruptedLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if stream == "s" && !span.Back && span.Limit > 1 && span.From == l.at {
		if f := l.interrupt.Swap(nil); f != nil {
			(*f)()
		}
	}
	return l.Log.Read(ctx, stream, span)
}

// A read must yield the stream as it was either before or after a drop, or else fail with ErrDropped.
func TestDropOvertakesARead(t *testing.T) {
	const length, kept, clientPage = 1500, 100, 1024
	for name, c := range map[string]struct {
		cut   events.Cut
		again int // the number of events with which the stream begins again
		left  int
	}{
		"truncated":   {cut: events.Cut{Stream: "s", Keep: length - kept}, left: kept},
		"dropped":     {cut: events.Cut{Stream: "s", Keep: length, Whole: true}},
		"begun again": {cut: events.Cut{Stream: "s", Keep: length, Whole: true}, again: 2000, left: 2000},
	} {
		for _, at := range []uint64{0, 128, clientPage, clientPage + 128, length} {
			t.Run(fmt.Sprint(name, " at ", at), func(t *testing.T) {
				log := &interruptedLog{Log: memlog.New(), at: at}
				appendMany(t, log, "s", length)
				drop := func() {
					dropAll(t, log.Log, nil, c.cut)
					if c.again > 0 {
						appendMany(t, log, "s", c.again)
					}
				}
				log.interrupt.Store(&drop)
				n := 0
				var failure error
				for _, err := range logread.Optional(serve(t, log, esdbserver.Config{}).open(kurrent.Options{}), "s").Records(t.Context(), events.Span{}) {
					if failure = err; err == nil {
						n++
					}
					if n == 1 && at == length { // The drop comes between two calls of the client.
						drop()
					}
				}
				if at >= clientPage && !errors.Is(failure, events.ErrDropped) || at < clientPage && (failure != nil || n != c.left) {
					t.Errorf("%d events, then %v", n, failure)
				}
			})
		}
	}
}

func TestLargeBaseIsWrittenAndRead(t *testing.T) {
	l := serve(t, memlog.New(), esdbserver.Config{}).open(kurrent.Options{})
	state := bytes.Repeat([]byte("0123456789"), 1<<20)
	dropAll(t, l, state)
	if _, states, err := logread.ReadBase(t.Context(), l); err != nil || !bytes.Equal(states[0].Data, state) {
		t.Fatalf("the state differs: %v", err)
	}
	var failure error
	for r, err := range l.Read(t.Context(), events.BaseStream, events.Span{}) {
		if failure = err; err == nil && r.Rev == 0 {
			dropAll(t, l, state)
		}
	}
	if !errors.Is(failure, events.ErrDropped) {
		t.Errorf("a read of a base that is replaced: %v", failure)
	}
}

func TestReadOfTheWholeLogEndsWithTheGapOverItsHead(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, o kurrent.Options) {
		log := memlog.New()
		appendMany(t, log, "s", 1500)
		var last events.Record
		for r, err := range serve(t, log, esdbserver.Config{}).open(o).ReadAll(t.Context(), 0, events.Filter{}) {
			if err != nil {
				t.Fatal(err)
			}
			if last.Pos == 0 {
				appendMany(t, log, "s", 1)
				dropAll(t, log, nil, events.Cut{Stream: "s", Keep: 1501, Whole: true})
			}
			last = r
		}
		if !last.IsGap() {
			t.Errorf("the read ends with position %d of 1500", last.Pos)
		}
	})
}

func TestNewTailYieldsNoDroppedEvent(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, o kurrent.Options) {
		log := memlog.New()
		l := serve(t, log, esdbserver.Config{}).open(o)
		// tailUntil returns the types up to the given one, and calls live when the tail has reached the end.
		tailUntil := func(last string, live func()) string {
			var types []string
			for tick, err := range l.Tail(t.Context(), 0, events.Filter{}) {
				if err != nil {
					t.Fatal(err)
				}
				if tick.Live && live != nil {
					live()
					live = nil
				}
				if tick.Event != nil {
					types = append(types, tick.Event.Type)
				}
				if tick.Event != nil && tick.Event.Type == last {
					break
				}
			}
			return strings.Join(types, " ")
		}
		tailUntil("B", func() {
			mustAppend(t, l, "s", events.Absent, eventstest.Draft("A"))
			mustAppend(t, l, "s", events.At(0), eventstest.Draft("B"))
		})
		dropAll(t, log, nil, events.Cut{Stream: "s", Keep: 2, Whole: true})
		if got := tailUntil("Dropped", nil); got != "HistoryGap Dropped" {
			t.Errorf("got %q", got)
		}
	})
}

// restrictSystemStreams lets every user read the whole log, but no stream whose name begins with "$".
func restrictSystemStreams(t *testing.T, log events.Log) {
	mustAppend(t, log, "$settings", events.Any, events.Draft{ID: eventstest.NewID(), Type: "update", Data: []byte(`{"$systemStreamAcl":{"$r":"$admins"}}`)})
	mustAppend(t, log, "$$$all", events.Any, events.Draft{ID: eventstest.NewID(), Type: "$metadata", Data: []byte(`{"$acl":{"$r":"$all"}}`)})
}

func TestEveryRoleSeesTheHorizonButOnlyOneMovesIt(t *testing.T) {
	for _, cfg := range []esdbserver.Config{
		{Anonymous: esdbserver.RoleReader}, {Anonymous: esdbserver.RoleWriter}, {Anonymous: esdbserver.RoleCluster, ReadOnly: true},
	} {
		log := logOf(t, eventstest.Draft("A"))
		restrictSystemStreams(t, log)
		l := serve(t, log, cfg).open(kurrent.Options{})
		cut := events.Cut{Stream: "job-1", Keep: 1, Whole: true}
		if err := l.(events.Dropper).Drop(t.Context(), eventstest.DropOf(t, l, 1, cut)); !errors.Is(err, events.ErrDenied) {
			t.Errorf("a drop by a %v: %v", cfg.Anonymous, err)
		}
		if base, _, err := logread.ReadBase(t.Context(), l); base != nil || err != nil {
			t.Errorf("a %v reads the base %v, %v", cfg.Anonymous, base, err)
		}
		dropAll(t, log, []byte("state"), cut)
		if base, err := logread.Horizon(t.Context(), l); base.GetNumber() != 1 {
			t.Errorf("a %v reads the horizon %v, %v", cfg.Anonymous, base, err)
		}
		if _, _, err := logread.ReadBase(t.Context(), l); errors.Is(err, events.ErrDenied) == cfg.ReadOnly {
			t.Errorf("a %v reads the states: %v", cfg.Anonymous, err)
		}
		gaps := 0
		for r, err := range l.ReadAll(t.Context(), 0, events.Filter{Types: []string{"B"}}.WithGaps()) {
			if err == nil && r.IsGap() {
				gaps++
			}
		}
		if gaps != 1 {
			t.Errorf("a %v sees %d gaps", cfg.Anonymous, gaps)
		}
	}
}

// olderLog cannot drop history, and denies reads of the base, as EventStoreDB does for an ordinary user.
type olderLog struct {
	events.Log
	events.Backward
}

func (l olderLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if stream == events.BaseStream || stream == kurrent.DropJournal {
		return func(yield func(events.Record, error) bool) { yield(events.Record{}, events.ErrDenied) }
	}
	return l.Log.Read(ctx, stream, span)
}

func TestUserWhoCannotSeeTheDropsIsRefused(t *testing.T) {
	log := logOf(t, eventstest.Draft("A"))
	server := serve(t, olderLog{Log: log, Backward: log}, esdbserver.Config{})
	read := func() (err error) {
		for _, err = range server.open(kurrent.Options{}).ReadAll(t.Context(), 0, events.Filter{}) {
			break
		}
		return err
	}
	if err := read(); err != nil {
		t.Fatalf("before any drop: %v", err)
	}
	mustAppend(t, log, actors.HorizonAddress.Stream(), events.Absent, eventstest.Draft("HorizonMoved"))
	if err := read(); !errors.Is(err, events.ErrDenied) {
		t.Errorf("after a drop: %v, want ErrDenied", err)
	}
}

func TestServerThatHidesTheBaseHasNoHorizon(t *testing.T) {
	log := memlog.New()
	eventStore := olderLog{Log: log, Backward: log}
	logServer := struct {
		olderLog
		events.Atomic
		events.Stager
	}{olderLog: eventStore, Atomic: log, Stager: log}
	for _, served := range []events.Log{eventStore, logServer} {
		l := serve(t, served, esdbserver.Config{}).open(kurrent.Options{})
		horizon, err := logread.Horizon(t.Context(), l)
		base, _, baseErr := logread.ReadBase(t.Context(), l)
		if err := errors.Join(err, baseErr); err != nil || horizon != nil || base != nil {
			t.Errorf("%T: %v, %v, %v", served, horizon, base, err)
		}
		if remote, ok := l.(interface{ CheckDrop(context.Context) error }); ok != (served == logServer) {
			t.Errorf("%T: the client has CheckDrop: %v", served, ok)
		} else if ok && !errors.Is(remote.CheckDrop(t.Context()), events.ErrUnsupported) {
			t.Error("an older log server is said to drop history")
		}
	}
}
