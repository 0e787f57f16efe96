package horizon_test

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/audit"
	"github.com/shardy-network/orchestrator/projections/audit/audittest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A droppingWorld also keeps the whole history, as a backup does.
type droppingWorld struct {
	*audittest.World
	t     *testing.T
	whole []events.Record
}

func newDroppingWorld(t *testing.T) *droppingWorld {
	return &droppingWorld{World: audittest.New(t), t: t}
}

func (w *droppingWorld) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *droppingWorld) backup() audittest.Forged {
	for _, r := range w.Records() {
		if len(w.whole) == 0 || r.Pos > w.whole[len(w.whole)-1].Pos {
			w.whole = append(w.whole, r)
		}
	}
	return audittest.Forged{All: w.whole}
}

func (w *droppingWorld) horizon() *horizon.Horizon {
	w.backup()
	return horizon.New(w.Log, slog.New(slog.DiscardHandler))
}

func (w *droppingWorld) drop() {
	limit := horizon.Limit{Before: time.Now().Add(time.Hour), Position: math.MaxUint64, Leaves: math.MaxUint64}
	moved, err := w.horizon().Step(w.t.Context(), horizon.Policy{Limit: limit, Keep: time.Hour, Backup: "/backups"})
	if err != nil || moved == nil {
		w.t.Fatalf("nothing was dropped: %v", err)
	}
}

// dropAnyway makes a first drop, whatever the rules say.
func (w *droppingWorld) dropAnyway(moved *eventv1.HorizonMoved, dropped func(events.Record) bool) {
	for _, r := range w.Records() {
		moved.Size++
		if dropped(r) {
			moved.Dropped++
		}
	}
	command := &eventv1.Command{Kind: &eventv1.Command_MoveHorizon{MoveHorizon: &eventv1.MoveHorizon{Move: moved}}}
	drafts, err := events.Encode(events.Origin{ID: events.NewCommandID(nil), Command: command, Rules: actors.Rules}, []events.Fact{moved})
	w.must(err)
	w.must(w.horizon().Repeat(w.t.Context(), events.Record{Draft: drafts[0], Stream: actors.HorizonAddress.Stream()}))
}

func (w *droppingWorld) verifiedJob() string {
	id := w.Submit(true)
	w.Work()
	return id
}

func (w *droppingWorld) deletedJob() string {
	id := w.verifiedJob()
	w.Do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_DeleteContent{DeleteContent: &eventv1.DeleteContent{
		Deleted: &eventv1.ContentDeleted{Deletion: id, By: "ann"},
	}}})
	return id
}

// reconnect lets a worker connect often enough for a snapshot, and returns its stream.
func (w *droppingWorld) reconnect() string {
	key := audittest.Public(w.Workers[0])
	at := actors.Address{Room: actors.WorkerType, ID: hex.EncodeToString(key)}
	for i := range worker.SnapshotInterval {
		session := fmt.Appendf(nil, "%016d", i)
		w.Do(at, &eventv1.Command{Kind: &eventv1.Command_DisconnectWorker{
			DisconnectWorker: &eventv1.DisconnectWorker{Session: fmt.Appendf(nil, "%016d", i-1), Why: "left"},
		}})
		w.Do(at, &eventv1.Command{Kind: &eventv1.Command_ConnectWorker{
			ConnectWorker: &eventv1.ConnectWorker{Key: key, Owner: key, Session: session, Group: "g", Node: "n"},
		}})
	}
	return at.Stream()
}

func TestRemainingAndWholeHistoryAreClean(t *testing.T) {
	w := newDroppingWorld(t)
	const drops = 4
	for range drops {
		w.verifiedJob()
		w.deletedJob()
		w.reconnect()
		w.drop()
	}
	for _, opts := range []audit.Options{{Blobs: w}, {MaxOpen: 1}} {
		remaining, whole := replay(t, w.Log, opts), replay(t, w.backup(), opts)
		if !remaining.Clean() || !whole.Clean() {
			t.Fatalf("the log has %v and %d undecidable commands, and its backup %v", remaining.Found, remaining.Undecidable, whole.Found)
		}
		h := remaining.Horizon
		if uint64(h.Dropped) != whole.Events-remaining.Events || h.Backup != "/backups" || h.KeepMs != 3_600_000 || time.Since(h.Before) > time.Hour {
			t.Errorf("%d of %d events remain, and the horizon is: %s", remaining.Events, whole.Events, h)
		}
		if remaining.History.Jobs != drops || remaining.Foreign.Events > 0 || whole.Horizon != nil || whole.VerifiedDrops != drops {
			t.Errorf("the reports are %+v and %+v", remaining, whole)
		}
	}
	c, err := audit.WhatIf(t.Context(), w.Log, audit.WhatIfOptions{Alternatives: []audit.Alternative{{Name: "same"}}})
	if err != nil || c.Jobs != drops || c.Unreadable > 0 || c.Foreign.Events > 0 || c.Horizon == nil {
		t.Errorf("the comparison is %+v: %v", c, err)
	}
}

func TestShardsAndBalancesAreTruncated(t *testing.T) {
	w := newDroppingWorld(t)
	shard := actors.Address{Room: actors.ShardType, ID: "7"}
	keys := actors.Address{Room: actors.AllowanceType, ID: "n"}
	balances := actors.Address{Room: actors.AllowanceType, ID: "n" + allowance.BalancesSuffix}
	note := func(tenants ...string) {
		c := new(eventv1.NoteAllowance)
		for _, tenant := range tenants {
			c.Accounts = append(c.Accounts, &eventv1.Allowance{Tenant: tenant, MaxWrongPerMillion: 1, Balances: []int64{1, 2, 3}})
		}
		w.Do(balances, &eventv1.Command{Kind: &eventv1.Command_NoteAllowance{NoteAllowance: c}})
	}
	for day := range uint64(3) {
		for range 2 {
			w.Do(shard, &eventv1.Command{Kind: &eventv1.Command_TakeShard{TakeShard: &eventv1.TakeShard{Node: "n"}}})
		}
		note("a")
		commitment := sha256.Sum256([]byte{byte(day)})
		w.Do(keys, &eventv1.Command{Kind: &eventv1.Command_OpenDraws{OpenDraws: &eventv1.OpenDraws{Commitment: commitment[:]}}})
		note("a", "b")
		note("b")
		w.drop()
		for at, want := range map[actors.Address]uint64{shard: 2*day + 1, keys: 0, balances: 3*day + 1} {
			if first, _, err := logread.Required(w.Log, at.Stream()).First(t.Context()); err != nil || first.Rev != want {
				t.Errorf("on day %d, %s begins at revision %d, want %d: %v", day, at.Stream(), first.Rev, want, err)
			}
		}
	}
	for _, opts := range []audit.Options{{}, {MaxOpen: 1}} {
		remaining, whole := replay(t, w.Log, opts), replay(t, w.backup(), opts)
		if !remaining.Clean() || !whole.Clean() {
			t.Fatalf("the log has %v, and its backup %v", remaining.Found, whole.Found)
		}
	}
}

// A readCounter counts the records that reads of single streams yield.
type readCounter struct {
	events.Log
	records atomic.Int64
}

func (l *readCounter) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range l.Log.Read(ctx, stream, span) {
			l.records.Add(1)
			if !yield(r, err) {
				return
			}
		}
	}
}

func TestReplayDoesNotReadALongStreamForEachFact(t *testing.T) {
	w := newDroppingWorld(t)
	const starts = 500
	take := &eventv1.Command_TakeShard{TakeShard: &eventv1.TakeShard{Node: "n"}}
	for range starts {
		w.Do(actors.Address{Room: actors.ShardType, ID: "7"}, &eventv1.Command{Kind: take})
	}
	log := &readCounter{Log: w.Log}
	if report := replay(t, log, audit.Options{}); !report.Clean() || log.records.Load() > starts {
		t.Errorf("the replay has read %d records again, and found %v", log.records.Load(), report.Found)
	}
}

func TestForbiddenDropsAreDivergences(t *testing.T) {
	dropStream := func(w *droppingWorld, stream string) {
		w.dropAnyway(&eventv1.HorizonMoved{Streams: []string{stream}}, func(r events.Record) bool { return r.Stream == stream })
	}
	truncate := func(w *droppingWorld, stream string) {
		moved := &eventv1.HorizonMoved{Truncations: []*eventv1.Truncation{{Stream: stream, First: 2}}}
		w.dropAnyway(moved, func(r events.Record) bool { return r.Stream == stream && r.Rev < 2 })
	}
	for name, c := range map[string]struct {
		forge func(w *droppingWorld)
		want  audit.Kind // in the remaining events; empty if only the whole history shows it
	}{
		"retained job": {forge: func(w *droppingWorld) {
			id := w.verifiedJob()
			w.dropAnyway(&eventv1.HorizonMoved{Jobs: []string{id}}, func(r events.Record) bool { return strings.Contains(r.Stream, id) })
		}},
		"job without slots": {want: audit.Dropped, forge: func(w *droppingWorld) { dropStream(w, "job-"+w.deletedJob()) }},
		"slot":              {want: audit.Replica, forge: func(w *droppingWorld) { dropStream(w, "assignment-"+w.deletedJob()+"-0") }},
		"truncated job":     {want: audit.Revision, forge: func(w *droppingWorld) { truncate(w, "job-"+w.deletedJob()) }},
		"no snapshot":       {want: audit.Revision, forge: func(w *droppingWorld) { truncate(w, w.reconnect()) }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newDroppingWorld(t)
			c.forge(w)
			if c.want != "" {
				wantKind(t, replay(t, w.Log, audit.Options{}), c.want)
			}
			wantKind(t, replay(t, w.backup(), audit.Options{}), audit.Dropped)
		})
	}
}

func wantKind(t *testing.T, r audit.Report, want audit.Kind) {
	t.Helper()
	if !slices.ContainsFunc(r.Found, func(d audit.Divergence) bool { return d.Kind == want }) {
		t.Errorf("found %v, want a divergence of kind %s", r.Found, want)
	}
}

func TestMoveMustNotListRecentJob(t *testing.T) {
	w := newDroppingWorld(t)
	id := w.deletedJob()
	size := uint64(len(w.Records()))
	w.verifiedJob()
	w.Do(actors.HorizonAddress, &eventv1.Command{Kind: &eventv1.Command_MoveHorizon{MoveHorizon: &eventv1.MoveHorizon{
		Move: &eventv1.HorizonMoved{Size: size - 1, Dropped: size - 1, Jobs: []string{id}},
	}}})
	if r := replay(t, w.Log, audit.Options{}); r.Divergences != 1 || !strings.Contains(r.Found[0].Detail, "events after it") {
		t.Errorf("found %v", r.Found)
	}
}

func TestGapWithoutHorizonIsDivergence(t *testing.T) {
	w := newDroppingWorld(t)
	w.deletedJob()
	w.drop()
	wantKind(t, replay(t, audittest.Forged{All: w.Records()[:1]}, audit.Options{}), audit.Dropped)
}

// interruptedLog calls a function in the middle of each read of the whole log, and then continues at that position.
type interruptedLog struct {
	events.Log
	interrupt func()
}

func (l interruptedLog) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range l.Log.ReadAll(ctx, after, f) {
			after = r.Pos
			if !yield(r, err) {
				return
			}
			if r.Type == "ResultReturned" {
				break
			}
		}
		l.interrupt()
		l.Log.ReadAll(ctx, after, f)(yield)
	}
}

func TestDropDuringAuditIsNoDivergence(t *testing.T) {
	for _, drops := range []int{1, math.MaxInt} {
		w := newDroppingWorld(t)
		w.deletedJob()
		left := drops
		r, err := audit.Replay(t.Context(), interruptedLog{Log: w.Log, interrupt: func() {
			if left > 0 {
				left--
				w.drop()
				w.deletedJob()
			}
		}}, audit.Options{})
		if drops == 1 && (err != nil || !r.Clean() || r.Horizon == nil) || drops > 1 && !errors.Is(err, events.ErrDropped) {
			t.Errorf("with %d drops, the audit has found %v: %v", drops, r.Found, err)
		}
	}
}

func replay(t *testing.T, log events.Log, opts audit.Options) audit.Report {
	t.Helper()
	r, err := audit.Replay(t.Context(), log, opts)
	if err != nil {
		t.Fatal(err)
	}
	return r
}
