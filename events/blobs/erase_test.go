package blobs

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
)

func sumsOf(all []events.Blob) (sums [][32]byte) {
	for _, b := range all {
		sums = append(sums, b.Sum())
	}
	return sums
}

// wantErased checks that no object of the bucket contains one of the blobs.
func wantErased(t *testing.T, s *Store, all []events.Blob) {
	t.Helper()
	for list := s.backend.bucket.List(nil); ; {
		obj, err := list.Next(t.Context())
		if errors.Is(err, io.EOF) {
			return
		}
		must(t, err)
		data, err := s.backend.bucket.ReadAll(t.Context(), obj.Key)
		must(t, err)
		if i := slices.IndexFunc(all, func(b events.Blob) bool { return bytes.Contains(data, b.Data()) }); i >= 0 {
			t.Errorf("%s still has blob %d", obj.Key, i)
		}
	}
}

func TestErase(t *testing.T) {
	forEachStore(t, Options{}, func(t *testing.T, s *Store) {
		small, large := numbered(901, 20, 64), numbered(951, 4, events.MaxStagedBytes+1)
		erased, kept := slices.Concat(small[:10], large[:2]), slices.Concat(small[10:], large[2:])
		sums := sumsOf(erased)
		for i := range 2 * keysPerPage { // Blobs that do not exist make an object store list a directory.
			sums = append(sums, [32]byte{large[0].Sum()[0], byte(i)})
		}
		for range 2 {
			must(t, s.PutAll(t.Context(), slices.Concat(small, large)))
			wantStored(t, s, slices.Concat(small, large))
			must(t, errors.Join(s.Erase(t.Context(), sums), s.Erase(t.Context(), sums)))
			wantMissing(t, s, erased)
			wantErased(t, s, erased)
			wantStored(t, s, kept)
		}
	})
}

func TestEraseRemovesTemporaryFiles(t *testing.T) {
	dir, all := t.TempDir(), numbered(0, 4, 64)
	s := openPacking(t, dir, Options{Log: plainLog{memlog.New()}})
	pack := func(b events.Blob) []byte {
		return encodePack([]packedBlob{{b.Sum(), b.Data()}, {data: make([]byte, 9)}})
	}
	interrupted := pack(all[0])
	for key, data := range map[string][]byte{
		Key(all[0].Sum()) + ".1f.tmp":            all[0].Data(),
		Key(all[0].Sum()) + ".X" + sweptSuffix:   all[0].Data(),
		packID{1}.key() + ".1f.tmp":              interrupted[:len(interrupted)-5],
		packID{2}.key() + claimSuffix + "/X.tmp": interrupted,
		Key(all[1].Sum()) + ".1f.tmp":            all[1].Data(),
		packID{3}.key() + ".1f.tmp":              pack(all[2]),
	} {
		must(t, errors.Join(os.MkdirAll(filepath.Dir(s.backend.dir.path(key)), 0o700), os.WriteFile(s.backend.dir.path(key), data, 0o600)))
	}
	must(t, s.Erase(t.Context(), sumsOf(all[:1])))
	if onDisk(t, dir, all[0]) || !onDisk(t, dir, all[1]) || !onDisk(t, dir, all[2]) {
		t.Errorf("only the uploads of other blobs must remain: %v", filesIn(t, dir))
	}
}

func TestEraseFailsWhileTheDirectoryIsNotMounted(t *testing.T) {
	s := openDir(t, t.TempDir())
	s.RequireMarker("id", []byte("a"))
	if err := s.Erase(t.Context(), [][32]byte{{1}}); !errors.Is(err, ErrUnavailable) {
		t.Errorf("got %v, want ErrUnavailable", err)
	}
}

func TestEraseReadsOnlyThePacksOfItsBlobs(t *testing.T) {
	dir, all := t.TempDir(), numbered(0, 4, 64)
	s := openPacking(t, dir, Options{Log: plainLog{memlog.New()}})
	must(t, s.PutAll(t.Context(), all[:2]))
	damaged := filesIn(t, dir)[0]
	must(t, errors.Join(os.WriteFile(damaged, []byte("damaged"), 0o600), s.PutAll(t.Context(), all[2:])))
	must(t, s.Erase(t.Context(), sumsOf(all[2:3])))
	err := s.Erase(t.Context(), sumsOf([]events.Blob{all[0], all[3]}))
	if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), filepath.Base(damaged)) || len(filesIn(t, dir)) != 1 {
		t.Errorf("Erase must name the damaged pack, and remove the other one: %v, %v", err, filesIn(t, dir))
	}
}

// withSharedBucket runs test with a function that opens one bucket as another process would.
func withSharedBucket(t *testing.T, test func(t *testing.T, open func() *Store)) {
	at, log := t.TempDir(), plainLog{memlog.New()}
	if newBucket != nil {
		at = newBucket(t)
	}
	test(t, func() *Store { return openPacking(t, at, Options{Log: log}) })
}

func TestAPausedProcessCannotRestoreErasedBlobs(t *testing.T) {
	withSharedBucket(t, func(t *testing.T, open func() *Store) {
		s, paused := open(), open()
		for _, n := range []int{1, 3} { // The erasure shrinks the pack, or removes it.
			all := numbered(10*n, 3, 64)
			must(t, s.PutAll(t.Context(), all))
			id, _ := s.packs.inPacks.Get(all[0].Sum())
			erase := sync.OnceFunc(func() { must(t, s.Erase(t.Context(), sumsOf(all[:n]))) })
			_, err := paused.packs.editPack(t.Context(), id, func(f packFile) ([]packedBlob, bool) {
				erase()
				return f.blobs, true
			})
			must(t, err)
			wantErased(t, s, all[:n])
			wantStored(t, open(), all[n:])
		}
	})
}

func TestConcurrentErasuresOfOnePackAreAllFinal(t *testing.T) {
	withSharedBucket(t, func(t *testing.T, open func() *Store) {
		s, all := open(), numbered(0, 13, 64)
		must(t, s.PutAll(t.Context(), all))
		var erasers sync.WaitGroup
		for some := range slices.Chunk(all[1:], 4) {
			other := open()
			erasers.Go(func() {
				for _, b := range some {
					if err := other.Delete(t.Context(), b.Sum()); err != nil {
						t.Error(err)
					}
				}
			})
		}
		erasers.Wait()
		wantErased(t, s, all[1:])
		wantStored(t, open(), all[:1])
	})
}

func TestForgetAfterAnotherProcessHasErased(t *testing.T) {
	withSharedBucket(t, func(t *testing.T, open func() *Store) {
		s, all := open(), append(numbered(0, 3, 64), numbered(9, 1, events.MaxStagedBytes+1)...)
		must(t, s.PutAll(t.Context(), all))
		must(t, open().Erase(t.Context(), sumsOf(all[1:])))
		s.Forget(sumsOf(all[1:]))
		wantMissing(t, s, all[1:])
		must(t, s.PutAll(t.Context(), all))
		wantStored(t, open(), all)
	})
}

func TestAPutSurvivesASweepThatIsAboutToReplaceItsPack(t *testing.T) {
	dir, log, all := t.TempDir(), plainLog{memlog.New()}, numbered(0, 2, 64)
	s, sweeper := openPacking(t, dir, Options{Log: log}), openPacking(t, dir, Options{Log: log})
	must(t, s.PutAll(t.Context(), all))
	id, _ := s.packs.inPacks.Get(all[0].Sum())
	_, err := sweeper.packs.editPack(t.Context(), id, func(packFile) ([]packedBlob, bool) {
		must(t, s.PutAll(t.Context(), all[:1]))
		return nil, true
	})
	must(t, err)
	wantStored(t, sweeper, all[:1])
}

func TestSweepRemovesWhatAnInterruptedErasureLeaves(t *testing.T) {
	dir := t.TempDir()
	s := openDir(t, dir)
	must(t, s.backend.writeChecked(t.Context(), packID{1}.key(), encodePack(nil)))
	must(t, s.backend.writeChecked(t.Context(), packID{2}.key()+claimSuffix+"/X.tmp", nil))
	age(t, dir)
	if _, err := s.Sweep(t.Context(), keepNone, time.Hour); err != nil || len(filesIn(t, dir)) != 0 {
		t.Errorf("after the sweep: %v, %v", filesIn(t, dir), err)
	}
}
