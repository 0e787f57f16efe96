package pebblelog

import (
	"bytes"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"
)

// The sizes lie around the limits at which a holeCopier refills its buffer, writes, or skips a frame.
func TestCopyChangesOnlyTheHoles(t *testing.T) {
	sizes := rapid.SampledFrom([]uint32{
		frameHeader, 100, minSkippedBytes - 1, minSkippedBytes, copyBufferBytes - 100, copyBufferBytes, 2*copyBufferBytes + 1,
	})
	rapid.Check(t, func(t *rapid.T) {
		const salt = 7
		end := address{segment: 1}
		var holes []extent
		for _, size := range rapid.SliceOfN(sizes, 0, 8).Draw(t, "frames") {
			if rapid.Bool().Draw(t, "erased") {
				holes = append(holes, extent{address: end, size: size})
			}
			end.offset += size
		}
		end.offset += commitSize
		original := make([]byte, end.offset+rapid.Uint32Range(0, 100).Draw(t, "torn"))
		_, _ = rand.NewChaCha8([32]byte{}).Read(original) // It never fails.
		want := slices.Clone(original[:end.offset])
		for _, hole := range holes {
			erased := appendFrame(nil, frameErased, func(b []byte) []byte { return append(b, make([]byte, hole.size-frameHeader)...) })
			sealFrames(erased, salt, hole.offset)
			copy(want[hole.offset:], erased)
		}

		disk := vfs.NewMem()
		seg := &segment{file: vfs.NewMemFile(original), salt: salt, refs: 1}
		s := &segments{fs: disk, open: map[uint32]*segment{end.segment: seg}}
		if err := s.copy("copy", end, holes); err != nil {
			t.Fatal(err)
		}
		file, err := disk.Open("copy")
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(file); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("the copy of %d bytes differs from the expected %d: %v", len(got), len(want), err)
		}
	})
}
