package pebblelog

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestStagedBlobs checks that staged blobs survive flushes and compactions, are included in
// backups, and disappear when removed.
func TestStagedBlobs(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	l := open(t, t.TempDir(), Options{generationEntries: 10})
	defer l.Close()
	ctx := t.Context()
	compact := func() {
		if err := errors.Join(l.index.db.Flush(), l.index.db.Compact(ctx, []byte(blobPrefix), []byte(streamsEnd), false)); err != nil {
			t.Fatal(err)
		}
	}
	var blobs [][]byte
	for i := range 300 {
		data := bytes.Repeat(binary.BigEndian.AppendUint32(nil, uint32(i)), 200)
		if err := l.Stage(ctx, events.NewBlob(data)); err != nil {
			t.Fatal(err)
		}
		blobs = append(blobs, data)
		if i%100 == 99 {
			if _, err := l.Append(ctx, "job-1", events.Any, eventstest.Draft("A")); err != nil {
				t.Fatal(err)
			}
			if err := l.index.db.Flush(); err != nil {
				t.Fatal(err)
			}
		}
	}
	compact()
	remove := func(data []byte) {
		if ok, err := l.Unstage(ctx, sha256.Sum256(data), time.Now().Add(time.Hour)); !ok || err != nil {
			t.Fatalf("unstage: %v, %v", ok, err)
		}
	}
	remove(blobs[0])
	dir := filepath.Join(t.TempDir(), "copy")
	if err := l.Backup(ctx, dir); err != nil {
		t.Fatal(err)
	}
	if rep, err := Fsck(dir); err != nil || rep.Blobs != 299 {
		t.Fatalf("copy: %+v, %v", rep, err)
	}
	kept := open(t, dir, Options{})
	defer kept.Close()
	for _, log := range []*Log{l, kept} {
		if _, err := log.Staged(ctx, sha256.Sum256(blobs[0])); !errors.Is(err, events.ErrNotFound) {
			t.Errorf("the blob that was removed: %v", err)
		}
		for i, want := range blobs[1:] {
			if got, err := log.Staged(ctx, sha256.Sum256(want)); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("blob %d: %d bytes, %v", i+1, len(got), err)
			}
		}
	}
	for _, data := range blobs[1:] {
		remove(data)
	}
	compact()
	for sum, err := range l.StagedBefore(ctx, time.Now().Add(time.Hour)) {
		t.Fatalf("%x is still there, %v", sum, err)
	}
}

// TestReclaim checks that Reclaim erases a removed blob from the log's files but not from a backup
// that shared them.
func TestReclaim(t *testing.T) {
	t.Parallel()
	dir, ctx := t.TempDir(), t.Context()
	l := open(t, dir, Options{generationEntries: 1})
	defer l.Close()
	rng := rand.New(rand.NewPCG(1, 1))
	removed, large, small := make([]byte, 40_000), make([]byte, 40_000), make([]byte, 400)
	for _, data := range [][]byte{removed, large, small} {
		fillRandom(rng, data)
		for range 5 {
			must(t, errors.Join(l.Stage(ctx, events.NewBlob(data)), l.Synced(ctx)))
			<-l.seq.previous.indexed
		}
	}
	copies := func(dir string, data []byte) int {
		segment, err := os.ReadFile(filepath.Join(dir, segmentDir, segmentName(1)))
		must(t, err)
		return bytes.Count(segment, data[:16])
	}
	if a, b := copies(dir, large), copies(dir, small); a != 1 || b != 5 {
		t.Errorf("a large blob was written %d times, a small one %d times", a, b)
	}
	backup := filepath.Join(t.TempDir(), "copy")
	must(t, errors.Join(l.seq.rollSegment(ctx), l.Backup(ctx, backup)))
	_, err := l.Unstage(ctx, sumOf(removed), time.Now().Add(time.Hour))
	must(t, errors.Join(err, l.Reclaim(ctx), l.Close()))
	if got := [...]int{copies(dir, removed), copies(dir, large), copies(dir, small), copies(backup, removed)}; got != [...]int{0, 1, 1, 1} {
		t.Errorf("copies of the removed, the large and the small blob, and of the removed one in the backup: %v", got)
	}
	if rep, err := Fsck(dir); err != nil || rep.Blobs != 2 {
		t.Errorf("Fsck = %+v, %v; want 2 blobs", rep, err)
	}
}
