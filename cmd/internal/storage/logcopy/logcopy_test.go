package logcopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/membership"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var quiet = slog.New(slog.DiscardHandler)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// plainLog has only the features of EventStoreDB.
type plainLog struct{ events.Log }

// serverLog has the features of a Shardy log server.
type serverLog struct {
	events.Log
	events.Stager
	events.Atomic
	events.Eraser
}

func (l serverLog) AppendChains(ctx context.Context, appends []events.Chained) ([]events.Outcome, error) {
	return events.AppendChains(ctx, l, appends)
}

// A fault makes one call fail, counting the appends to all logs that share it, or their records.
type fault struct {
	calls   atomic.Int64
	at      int64
	err     error
	written bool // whether the append takes effect although it fails
	reads   bool // whether reads fail instead of appends
}

func (f *fault) during(write func() error) error {
	if f.reads || f.calls.Add(1) != f.at {
		return write()
	}
	if f.written {
		return errors.Join(write(), f.err)
	}
	return f.err
}

type faultyLog struct {
	*memlog.Log
	f *fault
}

func (l faultyLog) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (at events.Appended, _ error) {
	err := l.f.during(func() (err error) {
		at, err = l.Log.Append(ctx, stream, want, evs...)
		return err
	})
	return at, err
}

func (l faultyLog) AppendAll(ctx context.Context, parts ...events.Batch) (at []events.Appended, _ error) {
	err := l.f.during(func() (err error) {
		at, err = l.Log.AppendAll(ctx, parts...)
		return err
	})
	return at, err
}

func (l faultyLog) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range l.Log.ReadAll(ctx, after, f) {
			if l.f.reads && l.f.calls.Add(1) == l.f.at {
				err = l.f.err
			}
			if !yield(r, err) || err != nil {
				return
			}
		}
	}
}

func newSide(kind string, f *fault) Side {
	log := faultyLog{memlog.New(), f}
	switch kind {
	case "plain":
		return Side{Log: plainLog{log}, Name: kind, Remote: true}
	case "server":
		return Side{Log: serverLog{log, log, log, log}, Name: kind, Remote: true}
	}
	return Side{Log: log, Name: kind}
}

// A fixture is a deployment with some history.
type fixture struct {
	*testing.T
	dir, bucket string
	content     [][]byte
	commands    int
}

func newFixture(t *testing.T, s Side) *fixture {
	x := &fixture{T: t, dir: t.TempDir(), bucket: t.TempDir()}
	must(t, x.start(s))
	x.work(s)
	return x
}

func (x *fixture) withStore(s Side, do func(*blobs.Store)) {
	store, err := blobs.Open(x.Context(), x.bucket, blobs.Options{Log: s.Log})
	must(x.T, err)
	do(store)
	must(x.T, store.Close())
}

// start makes the checks of a starting orchestrator.
func (x *fixture) start(s Side) (err error) {
	x.withStore(s, func(store *blobs.Store) {
		_, err = storage.Stores{Log: s.Log, Dir: x.dir, Bucket: store}.Bind(x.Context(), quiet)
	})
	return err
}

// work writes interleaved decisions of two events each, which refer to new content.
func (x *fixture) work(s Side) {
	var content []events.Blob
	for _, stream := range []string{"shard-1", "shard-2", "shard-2", "shard-1"} {
		x.commands++
		seed := fmt.Appendf(nil, "%s %d", x.dir, x.commands)
		x.content, content = append(x.content, seed), append(content, events.NewBlob(seed))
		sum := events.NewBlob(seed).Sum()
		drafts, err := events.Encode(events.Origin{ID: events.NewCommandID(seed)}, []events.Fact{&eventv1.ShardTaken{}, &eventv1.TaskVerified{Checksum: sum[:]}})
		must(x.T, err)
		_, err = s.Log.Append(x.Context(), stream, events.Any, drafts...)
		must(x.T, err)
	}
	x.withStore(s, func(store *blobs.Store) { must(x.T, store.PutAll(x.Context(), content)) })
}

func (x *fixture) write(s Side, stream, eventType string) {
	x.commands++
	_, err := s.Log.Append(x.Context(), stream, events.Any, events.Draft{ID: events.NewCommandID(fmt.Append(nil, x.commands)).Event(0), Type: eventType})
	must(x.T, err)
}

func (x *fixture) config(from, to Side) Config {
	return Config{
		Source: from, Target: to, Dir: x.dir, Bucket: x.bucket, OutageTimeout: time.Minute,
		Progress: func(Phase, int64, int64) {}, Unavailable: func(error) {},
	}
}

func (x *fixture) copy(from, to Side) (Result, error) { return Run(x.Context(), x.config(from, to)) }

func (x *fixture) history(s Side) (all []string) {
	for r, err := range s.Log.ReadAll(x.Context(), 0, events.Filter{}) {
		must(x.T, err)
		all = append(all, fmt.Sprint(r.Stream, " ", r.Rev, r.Draft))
	}
	return all
}

// checkMoved checks that only the target is usable, and that it has the whole history and content.
func (x *fixture) checkMoved(from, to Side) {
	x.Helper()
	if want, got := x.history(from), x.history(to); !slices.Equal(want, got) {
		x.Fatalf("the target has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	x.withStore(to, func(store *blobs.Store) {
		for _, data := range x.content {
			if got, err := store.Get(x.Context(), events.NewBlob(data).Sum(), 1<<20); !bytes.Equal(got, data) {
				x.Fatalf("content %q: %v", data, err)
			}
		}
	})
	must(x.T, x.start(to))
	if err := x.start(from); !errors.Is(err, storage.ErrMismatch) || !strings.Contains(err.Error(), to.Name) {
		x.Fatalf("start on the old log: %v", err)
	}
}

// eachFault runs a test with a fault at each call in turn, in each direction. The test reports
// through the fault's count whether it has reached that call.
func eachFault(t *testing.T, err error, written, reads bool, test func(x *fixture, from, to Side, f *fault)) {
	for _, kinds := range [][2]string{{"embedded", "plain"}, {"embedded", "server"}, {"plain", "embedded"}, {"server", "embedded"}} {
		for at, reached := int64(1), true; reached && !t.Failed(); at++ {
			t.Run(fmt.Sprint(kinds, written, reads, at), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := &fault{err: err, written: written, reads: reads}
					from, to := newSide(kinds[0], f), newSide(kinds[1], f)
					x := newFixture(t, from)
					f.calls.Store(0)
					f.at = at
					test(x, from, to, f)
					reached, f.at = f.calls.Load() >= at, 0
					x.checkMoved(from, to)
				})
			})
			if reads {
				at += 3
			}
		}
	}
}

func TestCopyResumesAfterCrashAtEveryAppend(t *testing.T) {
	soaktest.SkipShort(t)
	killed := errors.New("killed")
	for _, written := range []bool{false, true} {
		eachFault(t, killed, written, false, func(x *fixture, from, to Side, f *fault) {
			if _, err := x.copy(from, to); f.calls.Load() < f.at {
				must(x.T, err)
				return
			} else if !errors.Is(err, killed) {
				x.Fatalf("the copy hides the failure: %v", err)
			}
			if x.start(to) == nil && (x.start(from) == nil || !slices.Equal(x.history(from), x.history(to))) {
				x.Fatal("an orchestrator can start on an unfinished copy")
			}
			_, err := x.copy(from, to)
			must(x.T, err)
			if to.Name == "plain" {
				for r, err := range to.Log.Read(x.Context(), events.PackStream, events.Span{From: 1}) {
					x.Errorf("the content was packed again: revision %d, %v", r.Rev, err)
				}
			}
		})
	}
}

func TestCopyWaitsOutAnOutage(t *testing.T) {
	soaktest.SkipShort(t)
	test := func(x *fixture, from, to Side, _ *fault) {
		res, err := x.copy(from, to)
		if err != nil || res.Events != 9 || res.Copied != 9 || res.Blobs != 4 {
			x.Fatal(res, err)
		}
	}
	eachFault(t, events.ErrUnavailable, false, false, test)
	eachFault(t, events.ErrUnavailable, true, false, test)
	eachFault(t, events.ErrUnavailable, false, true, test)
}

func TestWayBackContinuesTheOldLog(t *testing.T) {
	log, err := pebblelog.Open(t.TempDir(), pebblelog.Options{Logger: quiet})
	must(t, err)
	defer log.Close()
	from, to := Side{Log: log, Name: "embedded"}, newSide("plain", new(fault))
	x := newFixture(t, from)
	for i, want := range []int64{9, 8, 8} {
		if res, err := x.copy(from, to); err != nil || res.Copied != want {
			t.Fatal(i, res, err)
		}
		x.checkMoved(from, to)
		x.work(to)
		if res, err := x.copy(from, to); err != nil || res != (Result{AlreadyMoved: true}) {
			t.Fatal(i, res, err)
		}
		from, to = to, from
	}
}

func TestRefusalsWriteNothingToTheTarget(t *testing.T) {
	clone := func(x *fixture, from, to Side) {
		for r, err := range from.Log.ReadAll(x.Context(), 0, events.Filter{}) {
			must(x.T, err)
			_, err = to.Log.Append(x.Context(), r.Stream, events.Any, r.Draft)
			must(x.T, err)
		}
	}
	join := func(x *fixture, s Side) {
		m := membership.New(membership.Config{Log: s.Log, Node: "alive", Logger: quiet})
		must(x.T, m.Join(x.Context()))
		x.Cleanup(func() { m.Close() })
	}
	for message, prepare := range map[string]func(x *fixture, from, to Side){
		"another deployment": func(x *fixture, _, to Side) { newFixture(x.T, to) },
		"holds another deployment": func(x *fixture, _, to Side) {
			_, err := storage.Move{}.Then(x.Context(), to.Log, storage.Move{ID: "a", History: "other", State: storage.Arriving})
			must(x.T, err)
		},
		"different history":                     func(x *fixture, from, to Side) { clone(x, from, to); x.work(from); x.work(to) },
		"later ones":                            func(x *fixture, from, to Side) { clone(x, from, to); x.work(to) },
		`in use by the orchestrators ["alive"]`: func(x *fixture, from, to Side) { clone(x, from, to); join(x, to) },
		`Stop the orchestrators ["alive"]`:      func(x *fixture, from, _ Side) { join(x, from) },
		"belongs to deployment":                 func(x *fixture, _, _ Side) { x.dir = newFixture(x.T, newSide("", new(fault))).dir },
		`has moved from this log to "server"`: func(x *fixture, from, _ Side) {
			_, err := x.copy(from, newSide("server", new(fault)))
			must(x.T, err)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			from, to := newSide("plain", new(fault)), newSide("plain", new(fault))
			x := newFixture(t, from)
			prepare(x, from, to)
			before, _ := to.Log.Head(t.Context())
			_, err := x.copy(from, to)
			if !errors.Is(err, ErrRefused) && !errors.Is(err, storage.ErrMismatch) || !strings.Contains(err.Error(), message) {
				t.Errorf("got %v, want %q", err, message)
			}
			if after, _ := to.Log.Head(t.Context()); after != before {
				t.Errorf("%s: the target was changed", message)
			}
		})
	}
}

// duringPhase runs a copy, and calls do once when it first reports the phase.
func (x *fixture) duringPhase(from, to Side, phase Phase, do func()) error {
	cfg := x.config(from, to)
	cfg.Progress = func(p Phase, _, _ int64) {
		if p == phase {
			phase = ""
			do()
		}
	}
	_, err := Run(x.Context(), cfg)
	return err
}

func TestSourceThatGrowsIsNotLeft(t *testing.T) {
	for _, phase := range []Phase{CopyingEvents, ComparingContent} {
		from, to := newSide("plain", new(fault)), newSide("embedded", new(fault))
		x := newFixture(t, from)
		if err := x.duringPhase(from, to, phase, func() { x.work(from) }); !errors.Is(err, ErrRefused) {
			t.Fatal(phase, err)
		}
		if x.start(from) != nil || x.start(to) == nil {
			t.Fatalf("%s: the source must remain the only usable log", phase)
		}
		_, err := x.copy(from, to)
		must(t, err)
		x.checkMoved(from, to)
	}
}

func TestComparisonFindsDifferences(t *testing.T) {
	for name, damage := range map[string]func(*fixture, Side){
		"event": func(x *fixture, to Side) { x.write(to, "shard-9", "ShardTaken") },
		"content": func(x *fixture, to Side) {
			x.withStore(to, func(store *blobs.Store) { must(t, store.Delete(t.Context(), events.NewBlob(x.content[0]).Sum())) })
		},
	} {
		from, to := newSide("embedded", new(fault)), newSide("plain", new(fault))
		x := newFixture(t, from)
		if err := x.duringPhase(from, to, CopyingEvents, func() { damage(x, to) }); !errors.Is(err, ErrDiffers) {
			t.Errorf("%s: %v", name, err)
		}
		if x.start(from) != nil || x.start(to) == nil {
			t.Errorf("%s: the source must remain the only usable log", name)
		}
	}
}

func TestForeignStreams(t *testing.T) {
	local, remote := newSide("embedded", new(fault)), newSide("plain", new(fault))
	x := newFixture(t, local)
	for _, stream := range []string{"orders", "deleted", "private", "taken", "$settings", "orders"} {
		x.write(local, stream, "Foreign")
	}
	x.write(local, "$$private", "$metadata")
	must(t, local.Log.Delete(t.Context(), "deleted", events.Any))
	x.work(local)
	x.write(remote, "taken", "Other")
	if res, err := x.copy(local, remote); err != nil || res.ForeignCopied != 2 || res.ForeignSkipped != 4 {
		t.Fatal(res, err)
	}
	want := slices.DeleteFunc(x.history(local), func(s string) bool { return !strings.HasPrefix(s, "orders") && !rooms.Owns(strings.Fields(s)[0]) })
	if got := x.history(remote)[1:]; !slices.Equal(got, want) {
		t.Errorf("the target has %q, want %q", got, want)
	}

	x.write(remote, "orders", "Foreign")
	before := x.history(local)
	if res, err := x.copy(remote, local); err != nil || res.ForeignCopied != 0 || res.ForeignSkipped != 4 {
		t.Fatal(res, err)
	}
	if !slices.Equal(x.history(local), before) {
		t.Error("a foreign event of the remote log was copied")
	}
}

func TestJoinerKeepsDecisionsTogether(t *testing.T) {
	const third = maxAppendBytes/3 - 100
	var j joiner
	var appends []events.Batch
	var rev uint64
	for command, count := range []int{2, 2, 1, 4, 1} {
		for i := range count {
			id := events.NewCommandID([]byte{byte(command)}).Event(i)
			appends = append(appends, j.add(events.Record{Stream: "s", Rev: rev, Draft: events.Draft{ID: id, Data: make([]byte, third)}})...)
			rev++
		}
	}
	var got []string
	for _, b := range append(appends, j.flush()...) {
		got = append(got, fmt.Sprint(b.Want, ": ", len(b.Events)))
	}
	if want := []string{"absent: 2", "at 1: 3", "at 4: 3", "at 7: 2"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
