package pebblelog

import (
	"errors"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/shardy-network/orchestrator/events"
)

// spoilBlob changes a byte of a blob's frame, and returns the content of its segment.
func spoilBlob(t *testing.T, l *Log, b events.Blob, at int) []byte {
	t.Helper()
	entry, err := l.seq.findBlob(b.Sum())
	must(t, err)
	name := l.segments.path(entry.segment)
	segment, err := os.ReadFile(name)
	must(t, err)
	segment = flipped(segment, int(entry.offset)+at)
	must(t, os.WriteFile(name, segment, 0o600))
	return segment
}

func TestDamagedBlobIsReplacedAndErased(t *testing.T) {
	t.Parallel()
	const inHash, inContent = frameHeader + 8, 100
	rng := rand.New(rand.NewPCG(1, 1))
	l := open(t, t.TempDir(), Options{})
	for size, at := range map[int]int{200: inContent, 201: inHash, 2 * lookupBytes: inContent} {
		b, other := randomBlob(rng, size), randomBlob(rng, size)
		appendWith(t, l, b, other)
		spoilBlob(t, l, b, at)
		if _, err := l.Staged(t.Context(), b.Sum()); !errors.Is(err, events.ErrCorrupt) {
			t.Fatalf("Staged of a damaged blob: %v", err)
		}
		must(t, l.seq.rollSegment(t.Context()))
		appendWith(t, l, b)
		wantStaged(t, l, b)
		must(t, l.EraseStaged(t.Context(), sumsOf(b)))
		wantErased(t, l, b)
		wantStaged(t, l, other)
	}
	must(t, l.Close())
	_, err := Fsck(l.dir)
	must(t, err)
}

func TestRecoveryKeepsAcknowledgedGroupWithDamagedBlob(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 1))
	first, last := randomBlob(rng, 200), randomBlob(rng, 200)
	l := open(t, t.TempDir(), Options{})
	defer l.Close()
	appendWith(t, l, first)
	appendWith(t, l)
	intact := l.seq.durableTip().end
	must(t, l.Stage(t.Context(), last))
	must(t, l.seq.runWrite(t.Context(), nil, func() error { return nil }))
	spoilBlob(t, l, first, 100)
	segment := spoilBlob(t, l, last, 100) // In the last group, this may be a torn write.
	recovered := open(t, "log", Options{fs: withSegment(t, segment)})
	defer recovered.Close()
	if got := recovered.seq.durableTip(); got.last != 2 || got.end != intact {
		t.Errorf("the log ends at %+v, want 2 events and %+v", got, intact)
	}
	appendWith(t, recovered, first)
	wantStaged(t, recovered, first)
}

// An erasure overwrites a damaged blob, so a frame with events must never be taken for one or for a part of one.
func FuzzEventsAreNotTakenForDamagedBlob(f *testing.F) {
	f.Add(make([]byte, 60), uint32(7))
	f.Fuzz(func(t *testing.T, body []byte, salt uint32) {
		isDamagedBlob(body, salt, address{}) // Arbitrary bytes must not cause a panic.
		fill := func(b []byte) []byte { return append(b, body...) }
		block := appendFrame(nil, frameBlock, fill)
		sealFrames(block, salt, 0)
		block[offKind] = frameBlob
		both := appendFrame(appendFrame(nil, frameBlob, fill), frameBlock, fill)
		sealFrames(both, salt, 0)
		le.PutUint32(both[offLength:], uint32(len(both)-frameHeader))
		if isDamagedBlob(block, salt, address{}) || isDamagedBlob(both, salt, address{}) {
			t.Error("a changed kind or length hides a block")
		}
	})
}
