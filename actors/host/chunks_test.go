package host

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// chunksOf returns the requested range of a manifest, even if the manifest has fields from a newer
// schema.
func TestChunksOfAManifest(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m := new(eventv1.ChunkManifest)
		for i := range rapid.IntRange(0, 40).Draw(t, "chunks") {
			m.Chunks = append(m.Chunks, &eventv1.BlobRef{Sha256: []byte{byte(i)}, Size: rapid.Uint64().Draw(t, "size")})
		}
		data, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		if rapid.Bool().Draw(t, "later") {
			data = append(protowire.AppendVarint(protowire.AppendTag(nil, 9, protowire.VarintType), 7), data...)
		}
		from := rapid.Uint32Range(0, 50).Draw(t, "from")
		to := from + rapid.Uint32Range(0, 50).Draw(t, "count")
		got, err := chunksOf(data, from, to)
		if int(to) > len(m.Chunks) {
			if !errors.Is(err, events.ErrMalformed) {
				t.Fatalf("[%d, %d) of %d: %v", from, to, len(m.Chunks), err)
			}
			return
		}
		if err != nil || !proto.Equal(&eventv1.ChunkManifest{Chunks: got}, &eventv1.ChunkManifest{Chunks: m.Chunks[from:to]}) {
			t.Fatalf("[%d, %d) gives %v, %v", from, to, got, err)
		}
	})
}

func FuzzChunksOf(f *testing.F) {
	f.Add([]byte{0x0a, 0x02, 0x10, 0x01}, uint32(0), uint32(1))
	f.Fuzz(func(t *testing.T, data []byte, from, to uint32) {
		to = min(to, 1000)
		if got, err := chunksOf(data, from, to); err == nil && from <= to && len(got) != int(to-from) {
			t.Fatalf("%d chunks of [%d, %d)", len(got), from, to)
		}
	})
}
