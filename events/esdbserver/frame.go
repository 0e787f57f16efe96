package esdbserver

import (
	"fmt"
	"strconv"

	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // registers the protobuf codec, which encodes all messages except frames
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// frame is a ReadResponse with one event, which codec encodes without building the nested protobuf
// messages. Reading is the most frequent operation of a log server, and building those messages
// would be most of its cost. TestFrame compares the encoding with the generated code.
type frame struct {
	r    *events.Record
	text bool // whether to encode the ID as text
}

// encoded is a message that codec passes on as bytes, for package linkwire.
type encoded []byte

// codec encodes frames by hand, the messages of BatchAppend with generated code, and all other
// messages except those of type encoded with the standard protobuf codec.
type codec struct{ encoding.CodecV2 }

func newCodec() codec { return codec{encoding.GetCodecV2("proto")} }

// Unmarshal decodes a message.
func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	if b, ok := v.(*encoded); ok {
		*b = data.Materialize()
		return nil
	}
	if m, ok := v.(*esdbv1.BatchAppendRequest); ok {
		buf := data.MaterializeToBuffer(mem.DefaultBufferPool())
		defer buf.Free()
		return m.UnmarshalVT(buf.ReadOnlyData())
	}
	return c.CodecV2.Unmarshal(data, v)
}

// Marshal encodes a message. A large frame uses a pooled buffer, which the transport releases.
func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	if b, ok := v.(encoded); ok {
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	if m, ok := v.(*esdbv1.BatchAppendResponse); ok {
		b, err := m.MarshalVTStrict()
		return mem.BufferSlice{mem.SliceBuffer(b)}, err
	}
	f, ok := v.(*frame)
	if !ok {
		return c.CodecV2.Marshal(v)
	}
	p := f.sizes()
	size := fieldSize(p.read)
	if mem.IsBelowBufferPoolingThreshold(size) {
		return mem.BufferSlice{mem.SliceBuffer(f.append(make([]byte, 0, size), p))}, nil
	}
	pool := mem.DefaultBufferPool()
	buf := pool.Get(size)
	b := f.append((*buf)[:0], p)
	if len(b) != size {
		pool.Put(buf)
		return nil, fmt.Errorf("encoded event frame has %d bytes, but its computed size is %d", len(b), size)
	}
	return mem.BufferSlice{mem.NewBuffer(buf, pool)}, nil
}

// frameSizes holds the sizes of a frame's nested messages, and the metadata values that they depend
// on.
type frameSizes struct {
	read, event, id, uuid int
	content, created      string
}

// fieldSize returns the encoded size of a field of n bytes, including its tag and length. All field
// numbers here are below 16, so a tag is one byte.
func fieldSize(n int) int { return 1 + protowire.SizeBytes(n) }

func varintFieldSize(v uint64) int {
	if v == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(v)
}

func optionalFieldSize(n int) int {
	if n == 0 {
		return 0
	}
	return fieldSize(n)
}

// mapEntrySize returns the encoded size of a map entry whose key and value have the given lengths.
func mapEntrySize(key, value int) int { return fieldSize(key) + fieldSize(value) }

func (f *frame) sizes() (p frameSizes) {
	r := f.r
	most, least := idHalves(r.ID)
	p.uuid = varintFieldSize(most) + varintFieldSize(least)
	p.id = fieldSize(p.uuid)
	if f.text {
		p.id = fieldSize(36)
	}
	p.content, p.created = linkwire.ContentType(r.JSON), strconv.FormatInt(ticks(r.Time), 10)
	p.event = fieldSize(p.id) + fieldSize(fieldSize(len(r.Stream))) + varintFieldSize(revisionOf(r)) + 2*varintFieldSize(uint64(r.Pos)) +
		fieldSize(mapEntrySize(len("type"), len(r.Type))) + fieldSize(mapEntrySize(len("content-type"), len(p.content))) +
		fieldSize(mapEntrySize(len("created"), len(p.created))) + optionalFieldSize(len(r.Meta)) + optionalFieldSize(len(r.Data))
	p.read = fieldSize(p.event) + 1 + protowire.SizeVarint(uint64(r.Pos))
	return p
}

func (f *frame) append(b []byte, p frameSizes) []byte {
	r := f.r
	b = appendHeader(b, 1, p.read)  // ReadResponse.event
	b = appendHeader(b, 1, p.event) // ReadEvent.event
	b = appendHeader(b, 1, p.id)
	if f.text {
		b = protowire.AppendString(protowire.AppendTag(b, 2, protowire.BytesType), r.ID.String())
	} else {
		b = appendHeader(b, 1, p.uuid)
		most, least := idHalves(r.ID)
		b = appendNumber(b, 1, most)
		b = appendNumber(b, 2, least)
	}
	b = appendHeader(b, 2, fieldSize(len(r.Stream)))
	b = protowire.AppendString(protowire.AppendTag(b, 3, protowire.BytesType), r.Stream)
	b = appendNumber(b, 3, revisionOf(r))
	b = appendNumber(b, 4, uint64(r.Pos))
	b = appendNumber(b, 5, uint64(r.Pos))
	b = appendEntry(b, "type", r.Type)
	b = appendEntry(b, "content-type", p.content)
	b = appendEntry(b, "created", p.created)
	b = appendBytes(b, 7, r.Meta)
	b = appendBytes(b, 8, r.Data)
	return protowire.AppendVarint(protowire.AppendTag(b, 3, protowire.VarintType), uint64(r.Pos)) // ReadEvent.commit_position
}

// appendHeader appends the tag and length of a nested message.
func appendHeader(b []byte, n protowire.Number, size int) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, n, protowire.BytesType), uint64(size))
}

func appendNumber(b []byte, n protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(protowire.AppendTag(b, n, protowire.VarintType), v)
}

func appendBytes(b []byte, n protowire.Number, v []byte) []byte {
	if len(v) == 0 {
		return b
	}
	return protowire.AppendBytes(protowire.AppendTag(b, n, protowire.BytesType), v)
}

func appendEntry(b []byte, key, value string) []byte {
	b = appendHeader(b, 6, mapEntrySize(len(key), len(value)))
	b = protowire.AppendString(protowire.AppendTag(b, 1, protowire.BytesType), key)
	return protowire.AppendString(protowire.AppendTag(b, 2, protowire.BytesType), value)
}
