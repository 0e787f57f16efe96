package blobs

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/saved"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// plainLog hides the optional interfaces of a log, as EventStoreDB has none of them.
type plainLog struct{ events.Log }

func openPacking(t *testing.T, at string, opts Options) *Store {
	t.Helper()
	s, err := Open(t.Context(), at, opts)
	must(t, err)
	t.Cleanup(func() { _ = s.Close() }) // Some tests have closed it already.
	return s
}

// numbered returns distinct blobs of the given size, beginning with the number from.
func numbered(from, n, size int) (all []events.Blob) {
	for i := range n {
		all = append(all, events.NewBlob(content(from+i, size)))
	}
	return all
}

func wantStored(t *testing.T, s *Store, all []events.Blob) {
	t.Helper()
	for i, b := range all {
		if got, err := s.Get(t.Context(), b.Sum(), DefaultMaxBytes); err != nil || !bytes.Equal(got, b.Data()) {
			t.Fatalf("blob %d: got %.16q, %v", i, got, err)
		}
	}
}

func wantMissing(t *testing.T, s *Store, all []events.Blob) {
	t.Helper()
	for i, b := range all {
		if _, err := s.Get(t.Context(), b.Sum(), events.MaxStagedBytes); !errors.Is(err, ErrNotFound) {
			t.Fatalf("blob %d: got %v, want ErrNotFound", i, err)
		}
	}
}

func filesIn(t *testing.T, dir string) (paths []string) {
	t.Helper()
	must(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			paths = append(paths, path)
		}
		return err
	}))
	return paths
}

func age(t *testing.T, dir string) {
	t.Helper()
	for _, path := range filesIn(t, dir) {
		must(t, os.Chtimes(path, time.Time{}, time.Now().Add(-48*time.Hour)))
	}
}

func onDisk(t *testing.T, dir string, b events.Blob) bool {
	t.Helper()
	for _, path := range filesIn(t, dir) {
		data, err := os.ReadFile(path)
		if must(t, err); bytes.Contains(data, b.Data()) {
			return true
		}
	}
	return false
}

func TestSmallBlobsShareObjectsThatOtherProcessesFind(t *testing.T) {
	soaktest.SkipShort(t)
	dir, log := t.TempDir(), plainLog{memlog.New()}
	writer, reader := openPacking(t, dir, Options{Log: log}), openPacking(t, dir, Options{Log: log})
	tiny, large := numbered(0, 10_000, 16), numbered(0, 200, events.MaxStagedBytes)
	wantMissing(t, reader, tiny[:1])
	must(t, writer.PutAll(t.Context(), tiny))
	must(t, writer.PutAll(t.Context(), tiny)) // They are stored already.
	if n := len(filesIn(t, dir)); n != 3 {
		t.Errorf("10,000 blobs made %d objects, want 3", n)
	}
	must(t, writer.PutAll(t.Context(), large)) // These need more than maxBatches packs.
	wantStored(t, reader, append(tiny, large...))
	if size, err := reader.Size(t.Context(), tiny[7].Sum()); size != 16 || err != nil {
		t.Errorf("Size: got %d, %v", size, err)
	}
	listed := map[[32]byte]bool{}
	for b, err := range openPacking(t, dir, Options{}).Packed(t.Context()) {
		must(t, err)
		listed[b.Sum()] = true
	}
	if len(listed) != len(tiny)+len(large) {
		t.Errorf("Packed lists %d blobs", len(listed))
	}
}

type earlierRelease struct{}

func (earlierRelease) CanReadPacks() bool { return false }

func TestNoPacksWhileAnotherProcessCannotReadThem(t *testing.T) {
	dir := t.TempDir()
	all := numbered(0, 5, 16)
	must(t, openPacking(t, dir, Options{Log: plainLog{memlog.New()}, Readers: earlierRelease{}}).PutAll(t.Context(), all))
	wantStored(t, openDir(t, dir), all)
}

func TestOnlyBatchedPutsWaitForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sizes []int
		p := newPacker(func(_ context.Context, blobs []packedBlob) error {
			sizes = append(sizes, len(blobs))
			return nil
		})
		defer p.close()
		begin := time.Now()
		must(t, p.put(t.Context(), numbered(0, 1, 16), true))
		if took := time.Since(begin); took != 0 {
			t.Errorf("an urgent blob waited for %s", took)
		}
		var puts sync.WaitGroup
		for i := range 40 {
			puts.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				must(t, p.put(t.Context(), numbered(i/2, 1, 16), false)) // Two replicas return each result.
			})
		}
		puts.Wait()
		if took := time.Since(begin); took != maxBatchDelay || len(sizes) != 2 || sizes[1] != 20 {
			t.Errorf("got batches of %v blobs after %s", sizes, took)
		}
	})
}

func TestPutsWaitWhileTheBucketHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var writes atomic.Int32
		p := newPacker(func(ctx context.Context, _ []packedBlob) error {
			writes.Add(1)
			<-ctx.Done()
			return ctx.Err()
		})
		defer p.close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := p.put(ctx, numbered(0, 400, events.MaxStagedBytes), true); !errors.Is(err, ErrUnavailable) || writes.Load() != maxBatches {
			t.Errorf("got %v after %d writes", err, writes.Load())
		}
	})
}

// countingLog counts the events that it reads.
type countingLog struct {
	events.Log
	read atomic.Int32
}

func (l *countingLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range l.Log.Read(ctx, stream, span) {
			if l.read.Add(1); !yield(r, err) {
				return
			}
		}
	}
}

func TestIndexIsKeptOnlyForItsOwnLog(t *testing.T) {
	dir, index, log := t.TempDir(), filepath.Join(t.TempDir(), "index"), &countingLog{Log: memlog.New()}
	s, all := openPacking(t, dir, Options{Log: log, IndexDir: index}), numbered(0, 100, 16)
	for i := 0; i < len(all); i += 10 {
		must(t, s.PutAll(t.Context(), all[i:i+10]))
	}
	must(t, s.Close())
	log.read.Store(0)
	s = openPacking(t, dir, Options{Log: log, IndexDir: index})
	if wantStored(t, s, all); log.read.Load() != 1 {
		t.Errorf("a restart read %d events, want only the last", log.read.Load())
	}
	must(t, s.Close())

	// A restored log does not list the packs, so the blobs must be announced again.
	restored := plainLog{memlog.New()}
	must(t, openPacking(t, dir, Options{Log: restored, IndexDir: index}).PutAll(t.Context(), all))
	wantStored(t, openPacking(t, dir, Options{Log: restored}), all)
}

func TestDamagedIndexStillNamesEveryPack(t *testing.T) {
	s := openPacking(t, t.TempDir(), Options{Log: plainLog{memlog.New()}})
	blob := packedBlob{sum: [32]byte{1}}
	for _, id := range []packID{{1}, {2}} {
		must(t, s.packs.index.add(t.Context(), id, []packedBlob{blob}))
	}
	must(t, s.packs.index.table.Update(t.Context(), func(tx *saved.Tx) error {
		if tx.Position > 0 {
			tx.Fail(errors.New("damaged"))
		}
		return nil
	}))
	if ids, err := s.packs.index.packsOf(t.Context(), blob.sum, 10); !slices.Equal(ids, []packID{{2}, {1}}) || err != nil {
		t.Errorf("packsOf = %v, %v", ids, err)
	}
}

func TestSweepAndDeleteEraseBlobsFromPacks(t *testing.T) {
	dir, log := t.TempDir(), plainLog{memlog.New()}
	writer, other, all := openPacking(t, dir, Options{Log: log}), openPacking(t, dir, Options{Log: log}), numbered(0, 10, 64)
	must(t, writer.PutAll(t.Context(), all))
	must(t, other.PutAll(t.Context(), all[3:6])) // This process does not know the first pack, and writes a second.
	keep := map[[32]byte]bool{}
	for _, b := range all[:5] {
		keep[b.Sum()] = true
	}
	sweeper := openPacking(t, dir, Options{Log: log})
	sweepWith := func(do func(context.Context, func([32]byte) bool, time.Duration) (Swept, error), want Swept) {
		t.Helper()
		if got, err := do(t.Context(), func(sum [32]byte) bool { return keep[sum] }, time.Hour); got != want || err != nil {
			t.Fatalf("got %+v, %v; want %+v", got, err, want)
		}
	}
	sweepWith(sweeper.Sweep, Swept{})
	age(t, dir)
	sweepWith(sweeper.Orphans, Swept{Kept: 7, Removed: 6, Bytes: 6 * 64})
	sweepWith(sweeper.Sweep, Swept{Kept: 7, Removed: 6, Bytes: 6 * 64})
	must(t, sweeper.Delete(t.Context(), all[4].Sum()))
	for i, b := range all {
		if onDisk(t, dir, b) != (i < 4) {
			t.Errorf("blob %d: on disk is %v", i, i >= 4)
		}
	}
	wantStored(t, sweeper, all[:4])
	wantMissing(t, sweeper, all[4:])

	// The writer still has the old pack in memory, and must not rely on it.
	must(t, writer.PutAll(t.Context(), all))
	wantStored(t, openPacking(t, dir, Options{Log: log}), all)
}

func TestARenewedPackSurvivesASweep(t *testing.T) {
	dir, log := t.TempDir(), plainLog{memlog.New()}
	s, sweeper, all := openPacking(t, dir, Options{Log: log}), openPacking(t, dir, Options{Log: log}), numbered(0, 2, 16)
	must(t, s.PutAll(t.Context(), all))
	age(t, dir)
	_, err := sweeper.Sweep(t.Context(), func([32]byte) bool { // The sweep has listed the pack by now.
		_, err := s.Renew(t.Context(), all[0].Sum())
		must(t, err)
		return false
	}, time.Hour)
	must(t, err)
	wantStored(t, openPacking(t, dir, Options{Log: log}), all[:1])
}

func TestDeleteErasesPacksThatTheLogDoesNotList(t *testing.T) {
	dir, all := t.TempDir(), numbered(0, 3, 64)
	must(t, openPacking(t, dir, Options{Log: plainLog{memlog.New()}}).PutAll(t.Context(), all))
	must(t, openPacking(t, dir, Options{Log: memlog.New()}).Delete(t.Context(), all[0].Sum()))
	if onDisk(t, dir, all[0]) || !onDisk(t, dir, all[1]) {
		t.Error("the pack must lose exactly the deleted blob")
	}
}

func TestSweepAndDeleteContinueAfterADamagedPack(t *testing.T) {
	dir, all := t.TempDir(), numbered(0, 3, 64)
	s := openPacking(t, dir, Options{Log: plainLog{memlog.New()}})
	must(t, s.PutAll(t.Context(), all))
	first := packID{}.key() // It is listed before every other pack.
	must(t, s.backend.writeChecked(t.Context(), first, []byte("damaged")))
	if err := s.Delete(t.Context(), all[0].Sum()); !errors.Is(err, ErrCorrupt) || onDisk(t, dir, all[0]) {
		t.Errorf("Delete must erase what it can, and report the pack that it cannot check: %v", err)
	}
	age(t, dir)
	got, err := s.Sweep(t.Context(), keepNone, time.Hour)
	if want := (Swept{Removed: 2, Bytes: 128, Damaged: 1, FirstDamaged: first}); got != want || err != nil {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestContentSurvivesADamagedHashInItsPack(t *testing.T) {
	dir, log, all := t.TempDir(), plainLog{memlog.New()}, numbered(0, 2, 16)
	must(t, openPacking(t, dir, Options{Log: log}).PutAll(t.Context(), all))
	path, sum := filesIn(t, dir)[0], all[0].Sum()
	data, err := os.ReadFile(path)
	must(t, err)
	data[bytes.Index(data, sum[:])] ^= 1
	must(t, os.WriteFile(path, data, 0o600))
	age(t, dir)
	s := openPacking(t, dir, Options{Log: log})
	if got, err := s.Sweep(t.Context(), func(other [32]byte) bool { return other == sum }, time.Hour); got.Damaged != 1 || err != nil {
		t.Errorf("got %+v, %v; want one damaged pack", got, err)
	}
	found := false
	for b := range s.Packed(t.Context()) {
		found = found || b.Sum() == sum
	}
	if !found {
		t.Error("the intact content cannot be recovered")
	}
}

func TestDamagedPackIsReportedAndReplaced(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"changed":   func(b []byte) []byte { return append(b[:len(b)-1], '!') },
		"truncated": func(b []byte) []byte { return b[:len(b)-1] },
	} {
		t.Run(name, func(t *testing.T) {
			dir, log, all := t.TempDir(), plainLog{memlog.New()}, numbered(0, 2, 16)
			must(t, openPacking(t, dir, Options{Log: log}).PutAll(t.Context(), all))
			path := filesIn(t, dir)[0]
			data, err := os.ReadFile(path)
			must(t, errors.Join(err, os.WriteFile(path, damage(data), 0o600)))
			s := openPacking(t, dir, Options{Log: log})
			if _, err := s.Get(t.Context(), all[1].Sum(), 16); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("got %v, want ErrCorrupt", err)
			}
			must(t, s.PutAll(t.Context(), all))
			wantStored(t, s, all)
		})
	}
}

func FuzzReadPack(f *testing.F) {
	f.Add(encodePack(nil))
	f.Add(encodePack([]packedBlob{{[32]byte{1}, []byte("one")}, {[32]byte{2}, nil}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		r := bytes.NewReader(data)
		refs, err := readPackList(r, r.Size())
		if errors.Is(err, ErrCorrupt) {
			return
		}
		must(t, err)
		blobs, err := readPackContent(r, refs)
		if must(t, err); !bytes.Equal(encodePack(blobs), data) {
			t.Errorf("%x is not encoded as it was read", data)
		}
	})
}

func FuzzParsePackKey(f *testing.F) {
	f.Add(newPackID().key())
	f.Fuzz(func(t *testing.T, key string) {
		if id, ok := parsePackKey(key); ok && (id.key() != key || isTemporaryPack(key)) {
			t.Errorf("%q was read as %q", key, id.key())
		}
	})
}
