package pebblelog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// unindexedLog returns a segment with three groups of one event each, and the end offsets of the
// groups.
func unindexedLog(t *testing.T) (segment []byte, ends []int) {
	l := open(t, t.TempDir(), Options{})
	defer l.Close()
	for range 3 {
		_, err := l.Append(t.Context(), "s", events.Any, eventstest.Draft("A"))
		must(t, err)
		ends = append(ends, int(l.seq.durableTip().end.offset))
	}
	segment, err := os.ReadFile(l.segments.path(1))
	must(t, err)
	return segment[:ends[2]], ends
}

// withSegment returns a file system with a log that has only the given segment and no index.
func withSegment(t *testing.T, segment []byte) vfs.FS {
	fs := vfs.NewMem()
	must(t, fs.MkdirAll("log/segments", 0o700))
	f, err := fs.Create("log/segments/"+segmentName(1), vfs.WriteCategoryUnspecified)
	must(t, err)
	_, err = f.WriteAt(segment, 0)
	must(t, errors.Join(err, f.Close()))
	return fs
}

func flipped(b []byte, at int) []byte {
	b = bytes.Clone(b)
	b[at] ^= 0x10
	return b
}

// TestATornGroupIsDropped checks that an incomplete last group is dropped, whichever of its bytes
// were lost, and that the log continues after the previous group.
func TestATornGroupIsDropped(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	segment, ends := unindexedLog(t)
	for at := ends[1]; at < ends[2]; at += 3 {
		for _, torn := range [][]byte{segment[:at], flipped(segment, at)} {
			fs := withSegment(t, torn)
			l := open(t, "log", Options{fs: fs})
			got, err := l.Append(t.Context(), "s", events.At(1), eventstest.Draft("B"))
			must(t, errors.Join(err, l.Close()))
			if rep, err := fsck("log", fs); err != nil || rep.Events != 3 || got.Pos != 3 {
				t.Fatalf("torn at %d: appended at %d; %+v, %v", at, got.Pos, rep, err)
			}
		}
	}
}

// TestCorruptionIsNotMistakenForTornWrite checks that Open reports corruption before the last group
// instead of silently dropping acknowledged events.
func TestCorruptionIsNotMistakenForTornWrite(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	segment, ends := unindexedLog(t)
	for at := range ends[1] {
		if _, err := Open("log", Options{Logger: quiet, fs: withSegment(t, flipped(segment, at))}); !errors.Is(err, events.ErrCorrupt) {
			t.Fatalf("byte %d changed: %v", at, err)
		}
	}
}

func TestOpenRejectsLostLastSegment(t *testing.T) {
	t.Parallel()
	for what, harm := range map[string]func(string) error{"removed": os.Remove, "cut": func(name string) error { return os.Truncate(name, 100) }} {
		dir, _ := sample(t)
		must(t, harm(filepath.Join(dir, segmentDir, segmentName(1))))
		if _, err := Open(dir, Options{Logger: quiet}); !errors.Is(err, events.ErrCorrupt) || !strings.Contains(err.Error(), segmentName(1)) {
			t.Errorf("last segment %s: %v", what, err)
		}
	}
}

// TestMatchesMemlog applies the same random operations to this log and to memlog and compares the
// results. The log has tiny segments and generations. Between operations it loses power, loses its
// index, archives, reclaims, and is restored from backups.
func TestMatchesMemlog(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for seed := range soaktest.Size[uint64](1, 1, 8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := &modelTest{t: t, rng: rand.New(rand.NewPCG(seed, 1)), fs: vfs.NewCrashableMem(), dir: "log", model: memlog.New()}
			w.open()
			for range 300 {
				w.change()
				if w.rng.IntN(8) == 0 {
					w.disrupt()
					w.compare()
				}
			}
			must(t, errors.Join(w.log.Close(), w.model.Close()))
		})
	}
}

type modelTest struct {
	t     *testing.T
	rng   *rand.Rand
	fs    *vfs.MemFS
	dir   string
	log   *Log
	model *memlog.Log
}

const modelNames = 9 // number of distinct streams, and of distinct blobs

func modelBlob(n int) []byte { return bytes.Repeat([]byte{byte(n)}, n*1000) }

func (w *modelTest) open() {
	w.log = open(w.t, w.dir, Options{fs: w.fs, segmentBytes: 2000, generationEntries: 1 + w.rng.IntN(40)})
}

type fullLog interface {
	events.Log
	events.Stager
	events.Tombstoner
	Unstage(context.Context, [32]byte, time.Time) (bool, error)
}

// both runs the function call on the log under test and on the model, and compares the results.
func (w *modelTest) both(call func(fullLog) (any, error)) {
	w.t.Helper()
	got, err := call(w.log)
	want, wantErr := call(w.model)
	if !reflect.DeepEqual(got, want) || (err == nil) != (wantErr == nil) || errors.Is(err, events.ErrCorrupt) {
		w.t.Fatalf("got %v, %v\nwant %v, %v", got, err, want, wantErr)
	}
}

func (w *modelTest) change() {
	ctx, n, choice := w.t.Context(), w.rng.IntN(modelNames), w.rng.IntN(100)
	stream, blob := fmt.Sprint("s", n), modelBlob(n)
	evs := make([]events.Draft, 1+choice%3)
	if choice == 99 {
		evs = make([]events.Draft, maxRun+n)
	}
	for i := range evs {
		evs[i] = eventstest.Draft("A")
	}
	w.both(func(l fullLog) (any, error) {
		switch {
		case choice < 1:
			return l.Tombstone(ctx, stream, events.Any, evs[0])
		case choice < 6:
			return nil, l.Delete(ctx, stream, events.Any)
		case choice < 16:
			return l.Unstage(ctx, sumOf(blob), time.Now().Add(time.Hour))
		case choice < 40:
			return nil, l.Stage(ctx, events.NewBlob(blob))
		}
		return l.Append(ctx, stream, events.Any, evs...)
	})
}

func (w *modelTest) disrupt() {
	t, ctx := w.t, w.t.Context()
	must(t, w.log.Synced(ctx))
	choice := w.rng.IntN(6)
	switch choice {
	case 0:
		_, err := w.log.Archive(ctx, time.Now().Add(time.Hour))
		must(t, err)
		return
	case 1:
		must(t, w.log.Reclaim(ctx))
		return
	case 2:
		w.dir += "+"
		must(t, w.log.Backup(ctx, w.dir))
	}
	w.fs = w.fs.CrashClone(vfs.CrashCloneCfg{})
	must(t, w.log.Close())
	_, err := fsck(w.dir, w.fs)
	must(t, err)
	if choice == 3 {
		names, err := w.fs.List(w.dir)
		must(t, err)
		for _, name := range names {
			if name != segmentDir && name != archiveDir {
				must(t, w.fs.Remove(filepath.Join(w.dir, name)))
			}
		}
	}
	w.open()
}

func (w *modelTest) compare() {
	ctx := w.t.Context()
	list := func(records iter.Seq2[events.Record, error]) (all []string, _ error) {
		for r, err := range records {
			if err != nil {
				return all, err
			}
			all = append(all, fmt.Sprint(r.Pos, r.Stream, r.Rev, r.ID, string(r.Data)))
		}
		return all, nil
	}
	w.both(func(l fullLog) (any, error) { return list(l.ReadAll(ctx, 0, events.Filter{})) })
	for n := range modelNames {
		span := events.Span{From: w.rng.Uint64N(20), Limit: w.rng.IntN(3) * 7, Back: w.rng.IntN(2) == 0}
		w.both(func(l fullLog) (any, error) { return list(l.Read(ctx, fmt.Sprint("s", n), span)) })
		w.both(func(l fullLog) (any, error) {
			data, err := l.Staged(ctx, sumOf(modelBlob(n)))
			return string(data), err
		})
	}
}

func FuzzFrames(f *testing.F) {
	var g group
	g.addRecord("s", &events.Draft{ID: events.ID{1}, Type: "T"}, 1, 0, 1)
	f.Add(byte(frameBlock), appendCompressed(le.AppendUint64(nil, 1), g.records))
	f.Add(byte(frameBlob), appendCompressed(make([]byte, blobHeaderSize), []byte("content")))
	f.Add(byte(frameHide), []byte("12345678s"))
	f.Fuzz(func(t *testing.T, kind byte, body []byte) {
		at := firstGroup(1)
		b := appendFrame(nil, kind, func(b []byte) []byte { return append(b, body...) })
		sealFrames(b, 7, at.offset)
		if _, err := parseFrame(b, 7, at.plus(1)); err == nil || hasLaterGroup(body, 7, at) {
			t.Fatal("a frame was accepted at an offset that it was not written for")
		}
		frame, err := parseFrame(b, 7, at)
		if err == nil && kind == frameBlob {
			_, err = frame.content()
		}
		if err == nil {
			seq := newSequencer(Options{}, nil, new(diskIndex), nil)
			// Make the stream filter treat every name as new, because the test has no Pebble to
			// read.
			seq.filter.gaps[0].to = strings.Repeat("\xff", 1+maxFrame)
			err = seq.replay(frame)
		}
		if err != nil && !errors.Is(err, events.ErrCorrupt) {
			t.Error(err)
		}
	})
}
