package kurrent_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/kurrent/kurrenttest"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var everyEvent = events.Filter{Types: []string{""}}

// A database is a simulated EventStoreDB, with a model of what its clients must read.
type database struct {
	*kurrenttest.Cluster
	t      *testing.T
	reader *kurrent.Log
	model  []events.Record
	whole  []string // the streams that were dropped as a whole
	number uint64
}

func withDatabase(t *testing.T, test func(*database)) {
	synctest.Test(t, func(t *testing.T) {
		db := &database{Cluster: kurrenttest.New(t, kurrenttest.Config{Nodes: 1}), t: t}
		db.reader = db.connect(db.NewClient(), kurrent.Options{})
		db.model = db.collect(db.Log().ReadAll(t.Context(), 0, everyEvent))
		test(db)
	})
}

func (db *database) connect(k *kurrenttest.Client, o kurrent.Options) *kurrent.Log {
	return openIn(db.t, k, db.URI(), o).(*kurrent.Log)
}

func (db *database) must(err error) {
	db.t.Helper()
	if err != nil {
		db.t.Fatal(err)
	}
}

func (db *database) collect(records iter.Seq2[events.Record, error]) (all []events.Record) {
	db.t.Helper()
	for r, err := range records {
		db.must(err)
		all = append(all, r)
	}
	return all
}

// add appends n events to a stream.
func (db *database) add(stream string, n int) {
	appendMany(db.t, db.Log(), stream, n)
	added := db.collect(db.Log().Read(db.t.Context(), stream, events.Span{Back: true, Limit: n}))
	slices.Reverse(added)
	db.model = append(db.model, added...)
}

// next returns the next drop, whose gaps have the given size.
func (db *database) next(gapBytes int, cuts ...events.Cut) events.Drop {
	d := eventstest.DropOf(db.t, db.reader, db.number+1, cuts...)
	for i := range d.Gaps {
		d.Gaps[i].Data = append(d.Gaps[i].Data, make([]byte, gapBytes)...)
	}
	var err error
	base := &eventv1.HistoryBase{Number: d.Number, Position: uint64(db.model[len(db.model)-1].Pos)}
	d.Base, err = logread.EncodeBase(base, []logread.State{{Name: "s", Data: []byte("state")}})
	db.must(err)
	return d
}

// note applies a drop to the model if the log has its announcement, and reports whether it has.
func (db *database) note(d events.Drop) bool {
	last, _, err := logread.Optional(db.Log(), d.Announcement.Stream).Last(db.t.Context())
	db.must(err)
	if last.ID != d.Announcement.Events[0].ID || db.number == d.Number {
		return db.number == d.Number
	}
	db.number = d.Number
	for _, g := range d.Gaps {
		db.model = slices.DeleteFunc(db.model, func(r events.Record) bool { return g.After < r.Pos && r.Pos <= g.Last })
		db.model = append(db.model, g.Record(d.Number))
	}
	db.model = append(db.model, last)
	slices.SortFunc(db.model, func(a, b events.Record) int { return int(a.Pos) - int(b.Pos) })
	for _, c := range d.Cuts {
		if c.Whole {
			db.whole = append(db.whole, c.Stream)
		}
	}
	return true
}

func (db *database) drop(l *kurrent.Log, cuts ...events.Cut) {
	db.t.Helper()
	d := db.next(0, cuts...)
	db.must(l.Drop(db.t.Context(), d))
	db.note(d)
}

func describe(rs []events.Record) (lines []string) {
	for _, r := range rs {
		lines = append(lines, fmt.Sprintf("%d:%s/%d/%d", r.Pos, r.Stream, r.Rev, len(r.Data)))
	}
	return lines
}

func (db *database) same(what string, got, want []events.Record) {
	db.t.Helper()
	if !slices.Equal(describe(got), describe(want)) {
		db.t.Fatalf("%s after drop %d:\n got %.2000s\nwant %.2000s", what, db.number, fmt.Sprint(describe(got)), fmt.Sprint(describe(want)))
	}
}

func reversed(rs []events.Record) []events.Record {
	rs = slices.Clone(rs)
	slices.Reverse(rs)
	return rs
}

// check compares every kind of read with the model. Some reads start at the record with the given index.
func (db *database) check(l *kurrent.Log, start int) {
	db.t.Helper()
	ctx := db.t.Context()
	db.same("ReadAll", db.collect(l.ReadAll(ctx, 0, everyEvent)), db.model)
	db.same("ReadAllBack", db.collect(l.ReadAllBack(ctx, math.MaxUint64, everyEvent)), reversed(db.model))
	db.same("ReadAll from a record", db.collect(l.ReadAll(ctx, db.model[start].Pos, everyEvent)), db.model[start+1:])
	db.same("ReadAllBack from a record", db.collect(l.ReadAllBack(ctx, db.model[start].Pos, everyEvent)), reversed(db.model[:start]))
	db.same("Tail", db.tail(l), db.model)
	streams := map[string][]events.Record{}
	for _, r := range db.model {
		if !strings.HasPrefix(r.Stream, "$") {
			streams[r.Stream] = append(streams[r.Stream], r)
		}
	}
	for name, want := range streams {
		db.same("Read", db.collect(l.Read(ctx, name, events.Span{})), want)
		db.same("Read of one event", db.collect(l.Read(ctx, name, events.Span{Limit: 1})), want[:1])
		db.same("Read backwards", db.collect(l.Read(ctx, name, events.Span{Back: true})), reversed(want))
	}
	for _, name := range db.whole {
		_, _, readErr := logread.Required(l, name).First(ctx)
		_, appendErr := l.Append(ctx, name, events.Absent, eventstest.Draft("A"))
		if !errors.Is(readErr, events.ErrNotFound) || !errors.Is(appendErr, events.ErrDeleted) {
			db.t.Fatalf("the dropped stream %s: read: %v; append: %v", name, readErr, appendErr)
		}
	}
	if base, _, err := logread.ReadBase(ctx, l); err != nil || base.GetNumber() != db.number {
		db.t.Fatalf("the base is %v (%v), want number %d", base, err, db.number)
	}
}

// tail returns the records that a new tail yields until it has reached the head.
func (db *database) tail(l *kurrent.Log) (all []events.Record) {
	head, err := l.Head(db.t.Context())
	db.must(err)
	for tick, err := range l.Tail(db.t.Context(), 0, everyEvent) {
		db.must(err)
		if tick.Event != nil {
			all = append(all, *tick.Event)
		}
		if tick.Pos >= head {
			break
		}
	}
	return all
}

// checkFreed scavenges, and checks that nothing remains of the dropped events, nor of any drop but the latest.
func (db *database) checkFreed() {
	db.t.Helper()
	db.Scavenge()
	needed := 0
	for _, r := range db.model {
		if r.IsGap() {
			needed += len(r.Data) + 40
		}
	}
	pages, others, entries := 0, 0, 0
	for _, r := range db.collect(db.Log().ReadAll(db.t.Context(), 0, everyEvent)) {
		switch {
		case r.Type == "$DropStep":
			entries++
		case r.Type == "$DropData" && r.Data[0] == 0:
			pages += len(r.Data)
		case r.Type == "$DropData":
			others++
		case r.Type[0] != '$' && !slices.ContainsFunc(db.model, func(m events.Record) bool { return m.ID == r.ID }):
			db.t.Errorf("%s revision %d remains", r.Stream, r.Rev)
		}
	}
	const baseWorkAndManifest = 4
	if pages != needed || others != baseWorkAndManifest || entries > 2 {
		db.t.Errorf("%d bytes of gaps remain for %d, with %d other events and %d entries", pages, needed, others, entries)
	}
}

func TestReadsAgreeWithAModelOfDrops(t *testing.T) {
	for seed := range soaktest.Size[uint64](1, 1, 30) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withDatabase(t, func(db *database) {
				rng := rand.New(rand.NewPCG(seed, 0))
				writers := []*kurrent.Log{db.reader, db.connect(db.NewClient(), kurrent.Options{})}
				for round := range 5 {
					for range 40 {
						db.add(fmt.Sprint("job-", round, "-", rng.IntN(20)), 1+rng.IntN(3))
					}
					if round == 3 { // The log needs several pages too.
						db.add("job-long", 1000)
					}
					cuts := slices.DeleteFunc(eventstest.RandomCuts(db.t, db.reader, rng), func(events.Cut) bool { return rng.IntN(2) == 0 })
					d := db.next(rng.IntN(2)*60_000, cuts...) // Large gaps need several pages.
					db.must(writers[rng.IntN(2)].Drop(db.t.Context(), d))
					db.note(d)
					db.check(db.reader, rng.IntN(len(db.model)))
					db.ScavengePart()
					db.check(writers[1], rng.IntN(len(db.model)))
				}
				db.checkFreed()
				db.check(db.reader, 0)
			})
		})
	}
}

// dropUntil makes a drop, and stops its process when that has written a number of records. It reports whether the drop
// has returned first.
func (db *database) dropUntil(d events.Drop, records int) bool {
	l := db.connect(db.NewClient(), kurrent.Options{})
	head, err := db.Log().Head(db.t.Context())
	db.must(err)
	ctx, stop := context.WithCancel(db.t.Context())
	var watch sync.WaitGroup
	watch.Go(func() {
		for tick, err := range db.Log().Tail(ctx, head, everyEvent) {
			if tick.Event != nil {
				records--
			}
			if err != nil || records == 0 {
				stop()
				return
			}
		}
	})
	err = l.Drop(ctx, d)
	if ctx.Err() == nil {
		db.must(err)
	}
	stop()
	watch.Wait()
	db.must(l.Close())
	time.Sleep(time.Second) // The last writes become readable.
	return err == nil
}

func TestDropIsAtomicAcrossACrashAfterEveryWrite(t *testing.T) {
	outcomes := map[bool]int{}
	for records, finished := 1, false; !finished && !t.Failed(); records++ {
		withDatabase(t, func(db *database) {
			for _, name := range []string{"job-a", "job-b", "worker", "job-c", "job-d"} {
				db.add(name, 3)
			}
			db.drop(db.reader, events.Cut{Stream: "job-a", Keep: 3, Whole: true})
			db.SetIndexDelay(time.Millisecond) // Each write takes time, so the crash precedes the next one.
			d := db.next(0, events.Cut{Stream: "job-b", Keep: 3, Whole: true}, events.Cut{Stream: "job-c", Keep: 3, Whole: true},
				events.Cut{Stream: "worker", Keep: 2})
			finished = db.dropUntil(d, records)
			outcomes[db.note(d)]++
			db.check(db.reader, 0)
			db.Scavenge()
			db.check(db.connect(db.NewClient(), kurrent.Options{}), 0)

			db.must(db.reader.FinishDrop(db.t.Context()))
			if !db.note(d) {
				db.must(db.reader.Drop(db.t.Context(), d))
				db.note(d)
			}
			db.checkFreed()
			db.check(db.reader, 0)
		})
	}
	if outcomes[false] < 5 || outcomes[true] < 5 {
		t.Errorf("%d crashes came before the commit, and %d after it", outcomes[false], outcomes[true])
	}
}

func TestOneOfTwoConcurrentDropsSucceeds(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Millisecond, time.Second, 2 * time.Second} {
		withDatabase(t, func(db *database) {
			db.add("job-0", 2)
			db.add("job-1", 2)
			var drops [2]events.Drop
			var errs [2]error
			var running sync.WaitGroup
			for i := range drops {
				drops[i] = db.next(0, events.Cut{Stream: fmt.Sprint("job-", i), Keep: 2, Whole: true})
			}
			for i := range drops {
				l := db.connect(db.NewClient(), kurrent.Options{})
				running.Go(func() {
					time.Sleep(time.Duration(i) * delay)
					errs[i] = l.Drop(db.t.Context(), drops[i])
				})
			}
			running.Wait()
			winner := slices.Index(errs[:], nil)
			if winner < 0 || !errors.Is(errs[1-winner], events.ErrConflict) || !db.note(drops[winner]) {
				db.t.Fatalf("%v apart: %v", delay, errs)
			}
			db.checkFreed()
			db.check(db.reader, 0)
		})
	}
}

func TestPausedDropCannotUndoLaterOnes(t *testing.T) {
	for _, pauseAt := range []time.Duration{2 * time.Millisecond, time.Second, 2 * time.Second} {
		withDatabase(t, func(db *database) {
			db.add("worker", 9)
			network := db.NewClient()
			slow := open(db.t, db.URI()+"&keepAliveInterval=-1", kurrent.Options{Network: network, CallTimeout: 10 * time.Minute})
			d := db.next(0, events.Cut{Stream: "worker", Keep: 2})
			var running sync.WaitGroup
			running.Go(func() { _ = slow.(events.Dropper).Drop(db.t.Context(), d) })
			time.Sleep(pauseAt)
			network.Block(0)
			db.note(d)
			db.drop(db.reader, events.Cut{Stream: "worker", Keep: 4})
			db.drop(db.reader, events.Cut{Stream: "worker", Keep: 6})
			network.Unblock(0)
			running.Wait()
			db.checkFreed()
			db.check(db.reader, 0)
		})
	}
}

// A reader must see a drop as soon as it is announced, however recently it has read the journal.
func TestReadersSeeADropWithItsAnnouncement(t *testing.T) {
	withDatabase(t, func(db *database) {
		db.add("job-a", 2)
		d := db.next(0, events.Cut{Stream: "job-a", Keep: 2, Whole: true})
		writer := db.connect(db.NewClient(), kurrent.Options{})
		var running sync.WaitGroup
		defer running.Wait()
		running.Go(func() {
			if err := writer.Drop(db.t.Context(), d); err != nil {
				db.t.Error(err)
			}
		})
		for announced := false; !announced; time.Sleep(70 * time.Millisecond) {
			announced = db.note(d)
			exists, err := logread.Optional(db.reader, "job-a").Exists(db.t.Context())
			if err != nil || exists == announced {
				db.t.Fatalf("announced: %t; the stream exists: %t, %v", announced, exists, err)
			}
		}
	})
}

// overtake runs a read, and makes a drop and a scavenge after its first record.
func (db *database) overtake(records iter.Seq2[events.Record, error], cuts ...events.Cut) (last events.Record, _ error) {
	for r, err := range records {
		if err != nil {
			return last, err
		}
		if last.Pos == 0 {
			db.drop(db.connect(db.NewClient(), kurrent.Options{}), cuts...)
			db.Scavenge()
		}
		last = r
	}
	return last, nil
}

func TestOvertakenReadersSkipNothingSilently(t *testing.T) {
	const length = 1500
	whole, truncation := events.Cut{Stream: "job-a", Keep: length, Whole: true}, events.Cut{Stream: "job-a", Keep: length - 1}
	for name, read := range map[string]func(context.Context, *kurrent.Log) iter.Seq2[events.Record, error]{
		"Read": func(ctx context.Context, l *kurrent.Log) iter.Seq2[events.Record, error] {
			return l.Read(ctx, "job-a", events.Span{})
		},
		"Read backwards": func(ctx context.Context, l *kurrent.Log) iter.Seq2[events.Record, error] {
			return l.Read(ctx, "job-a", events.Span{Back: true})
		},
		"ReadAllBack": func(ctx context.Context, l *kurrent.Log) iter.Seq2[events.Record, error] {
			return l.ReadAllBack(ctx, math.MaxUint64, events.Filter{})
		},
	} {
		for _, cut := range []events.Cut{whole, truncation} {
			withDatabase(t, func(db *database) {
				db.add("job-a", length)
				if _, err := db.overtake(read(db.t.Context(), db.reader), cut); !errors.Is(err, events.ErrDropped) {
					db.t.Errorf("%s with %+v: %v", name, cut, err)
				}
			})
		}
	}
	withDatabase(t, func(db *database) {
		db.add("job-a", length)
		if last, err := db.overtake(db.reader.ReadAll(db.t.Context(), 0, events.Filter{}), whole); err != nil || !last.IsGap() {
			db.t.Errorf("ReadAll ends with %s, %v", last.Type, err)
		}
	})
}

// The subscription of a client that was cut off continues with the events that the scavenge has left.
func TestTailThatWasAwayGetsTheGap(t *testing.T) {
	for _, selective := range []bool{false, true} {
		withDatabase(t, func(db *database) {
			network := db.NewClient()
			l := db.connect(network, kurrent.Options{Selective: selective})
			mustAppend(db.t, l, "job-a", events.Absent, eventstest.Draft("A")) // The guard remembers this event.
			var got []string
			away := false
			for tick, err := range l.Tail(db.t.Context(), 0, events.Filter{Types: []string{"A"}}.WithGaps()) {
				db.must(err)
				if tick.Event != nil {
					got = append(got, tick.Event.Stream)
				}
				if slices.Contains(got, "job-c") {
					break
				}
				if !tick.Live || away {
					continue
				}
				away = true
				network.Block(0)
				network.Reset()
				time.Sleep(time.Second) // The subscription ends.
				db.add("other", 1)
				db.add("job-b", 2)
				db.add("job-c", 1)
				db.drop(db.reader, events.Cut{Stream: "job-a", Keep: 1, Whole: true}, events.Cut{Stream: "job-b", Keep: 2, Whole: true})
				db.Scavenge()
				for range 20 { // These events displace the scavenged ones from the server's memory.
					mustAppend(db.t, db.Log(), "large", events.Any, events.Draft{ID: eventstest.NewID(), Type: "B", Data: make([]byte, 1e6)})
				}
				network.Unblock(0)
			}
			if want := []string{"job-a", "other", events.GapStream, "job-c"}; !slices.Equal(got, want) {
				db.t.Errorf("selective: %t; got %q, want %q", selective, got, want)
			}
		})
	}
}

func TestStreamThatGrowsDuringItsDropKeepsTheNewEvent(t *testing.T) {
	withDatabase(t, func(db *database) {
		db.add("job-a", 2)
		d := db.next(0, events.Cut{Stream: "job-a", Keep: 2, Whole: true})
		var running sync.WaitGroup
		running.Go(func() {
			time.Sleep(time.Second)
			db.add("job-a", 1)
		})
		db.must(db.reader.Drop(db.t.Context(), d))
		running.Wait()
		db.note(d)
		db.whole = nil
		db.checkFreed()
		db.check(db.reader, 0)
	})
}

func TestTruncationKeepsOtherMetadataAndShowsOtherLimits(t *testing.T) {
	withDatabase(t, func(db *database) {
		for stream, data := range map[string]string{"guarded": `{"$acl":{"$r":"$all"}}`, "limited": `{"$maxCount":9}`} {
			mustAppend(db.t, db.Log(), "$$"+stream, events.Any, events.Draft{ID: eventstest.NewID(), Type: "$metadata", Data: []byte(data)})
			db.add(stream, 3)
		}
		db.drop(db.reader, events.Cut{Stream: "guarded", Keep: 2}, events.Cut{Stream: "limited", Keep: 1})
		db.Scavenge()
		stored, _, err := logread.Required(db.Log(), "$$guarded").Last(db.t.Context())
		if err != nil || string(stored.Data) != `{"$acl":{"$r":"$all"},"$tb":2}` {
			db.t.Errorf("the metadata is %s, %v", stored.Data, err)
		}
		shown := db.collect(db.reader.ReadAll(db.t.Context(), 0, events.Filter{Streams: []string{"$$guarded", "$$limited"}}))
		if len(shown) != 1 || string(shown[0].Data) != `{"$maxCount":9,"$tb":1}` {
			db.t.Errorf("readers see %q", describe(shown))
		}
	})
}

func TestMissingPageOfGapsIsCorruption(t *testing.T) {
	withDatabase(t, func(db *database) {
		db.add("job-a", 2)
		db.drop(db.reader, events.Cut{Stream: "job-a", Keep: 2, Whole: true})
		_, err := db.Log().(events.Tombstoner).Tombstone(db.t.Context(), "$shardy-drop-0-0", events.Any, eventstest.Draft("$streamDeleted"))
		db.must(err)
		for _, err = range db.reader.ReadAll(db.t.Context(), 0, events.Filter{}) {
		}
		if !errors.Is(err, events.ErrCorrupt) {
			db.t.Errorf("got %v", err)
		}
	})
}
