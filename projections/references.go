package projections

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrForeign is returned for a log with records from a newer release, because this release cannot
// tell which blobs they refer to.
var ErrForeign = errors.New("written by a newer version")

// MaxManifestBytes is the maximum size of a ChunkManifest. It is enough for a manifest with
// pipeline.MaxChunks chunks.
const MaxManifestBytes = 16 << 20

// BlobReader is the part of the blob store that References uses. Get MUST fail for a blob of more
// than limit bytes.
type BlobReader interface {
	Get(ctx context.Context, sum [32]byte, limit int64) ([]byte, error)
}

// BlobSet is a set of blobs, identified by their SHA-256.
type BlobSet map[[32]byte]struct{}

// Has reports whether a blob is in the set.
func (s BlobSet) Has(sum [32]byte) bool {
	_, ok := s[sum]
	return ok
}

// References reads the whole log and returns every blob that is still needed: those that a fact or
// a recorded command refers to, and those that the manifests among them refer to. It skips
// the records of other applications, and omits deleted content (see [ReadErasures]).
//
// It never misses a reference. Every 32-byte field at any depth counts as one, so fields that are
// added to the schema later are covered too. As a result, the set also contains values that are not
// blobs, such as worker keys. References returns ErrForeign if a record has an unknown type or
// field, and fails if a manifest cannot be read. After an error, no blob may be removed.
//
// The set is held in memory, at about 50 bytes per entry. If the log grows during the call, the
// caller must keep the blobs that were stored in the meantime.
func References(ctx context.Context, log events.Log, blobs BlobReader) (BlobSet, error) {
	names := BlobSet{}
	if err := EachReference(ctx, log, blobs, func(sum [32]byte) { names[sum] = struct{}{} }); err != nil {
		return nil, err
	}
	return names, nil
}

// EachReference calls visit for each reference that References collects, including repeated ones:
// first for those in the log, in its order, and then for those in each manifest.
func EachReference(ctx context.Context, log events.Log, blobs BlobReader, visit func(sum [32]byte)) error {
	erased, err := ReadErasures(ctx, log, blobs)
	if err != nil {
		return fmt.Errorf("collect blob references: %w", err)
	}
	visitKept := func(sum [32]byte) {
		if erased[sum] == nil {
			visit(sum)
		}
	}
	c := refCollector{visit: visitKept, manifests: BlobSet{}, fields: map[protoreflect.FullName][]protoreflect.FieldDescriptor{}}
	for r, err := range log.ReadAll(ctx, 0, events.Filter{}) {
		if err != nil {
			return fmt.Errorf("collect blob references: %w", err)
		}
		if !rooms.Owns(r.Stream) && validEnvelope(r) == nil {
			continue
		}
		if err := c.record(r); err != nil {
			return fmt.Errorf("collect blob references: %s/%d: %w", r.Stream, r.Rev, err)
		}
	}
	for sum := range c.manifests {
		if erased[sum] != nil {
			continue
		}
		err := c.manifest(ctx, blobs, sum)
		if errors.Is(err, events.ErrNotFound) { // A deletion may have erased it during the scan.
			if latest, _ := ReadErasures(ctx, log, blobs); latest[sum] != nil {
				erased = latest
				continue
			}
		}
		if err != nil {
			return fmt.Errorf("collect blob references: manifest %x: %w", sum, err)
		}
	}
	return nil
}

// validEnvelope returns the envelope of r if Shardy encoded r, and otherwise nil. A newer release may
// have streams whose names this one takes for foreign.
func validEnvelope(r events.Record) *eventv1.Envelope {
	e, err := events.DecodeEnvelope(r)
	if err != nil || len(e.Digest) == 0 {
		return nil
	}
	if sum := events.Digest(r.Data); !bytes.Equal(e.Digest, sum[:]) {
		return nil
	}
	return e
}

// refCollector collects blob hashes from messages. It is not safe for concurrent use.
type refCollector struct {
	visit     func(sum [32]byte)
	manifests BlobSet // the hashes that refer to a ChunkManifest
	// fields caches, for each message type, the fields that can hold hashes or nested messages.
	fields map[protoreflect.FullName][]protoreflect.FieldDescriptor
}

func (c *refCollector) record(r events.Record) error {
	f, err := events.Decode(r)
	if errors.Is(err, events.ErrUnknownType) {
		return fmt.Errorf("%w: %w", ErrForeign, err)
	}
	if err != nil {
		return err
	}
	if _, ok := f.(*eventv1.ErasureAnnounced); ok { // Neither it nor its command refers to the content that it lists.
		return nil
	}
	if err := c.message(f.ProtoReflect()); err != nil {
		return err
	}
	e, err := events.DecodeEnvelope(r)
	if err != nil {
		return err
	}
	return c.message(e.ProtoReflect())
}

// message collects the hashes in m and in its nested messages.
func (c *refCollector) message(m protoreflect.Message) error {
	d := m.Descriptor()
	if len(m.GetUnknown()) > 0 {
		return fmt.Errorf("%w: %s has unknown fields", ErrForeign, d.Name())
	}
	for _, f := range c.fieldsOf(d) {
		if !m.Has(f) {
			continue
		}
		v := m.Get(f)
		if !f.IsList() {
			if err := c.value(f, v); err != nil {
				return err
			}
			continue
		}
		for list, i := v.List(), 0; i < list.Len(); i++ {
			if err := c.value(f, list.Get(i)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *refCollector) value(f protoreflect.FieldDescriptor, v protoreflect.Value) error {
	if f.Kind() == protoreflect.BytesKind {
		if b := v.Bytes(); len(b) == 32 {
			c.visit([32]byte(b))
		}
		return nil
	}
	if isManifest(f) {
		if ref, ok := v.Message().Interface().(*eventv1.BlobRef); ok && len(ref.Sha256) == 32 {
			c.manifests[[32]byte(ref.Sha256)] = struct{}{}
		}
	}
	return c.message(v.Message())
}

// isManifest reports whether a field refers to a ChunkManifest rather than to opaque content.
// TestReferencesSupportsEventSchema checks that the schema follows this naming convention.
func isManifest(f protoreflect.FieldDescriptor) bool { return f.Name() == "manifest" }

func (c *refCollector) fieldsOf(d protoreflect.MessageDescriptor) []protoreflect.FieldDescriptor {
	fields, ok := c.fields[d.FullName()]
	if ok {
		return fields
	}
	all := d.Fields()
	for i := range all.Len() {
		if k := all.Get(i).Kind(); k == protoreflect.BytesKind || k == protoreflect.MessageKind {
			fields = append(fields, all.Get(i))
		}
	}
	c.fields[d.FullName()] = fields
	return fields
}

func (c *refCollector) manifest(ctx context.Context, blobs BlobReader, sum [32]byte) error {
	data, err := blobs.Get(ctx, sum, MaxManifestBytes)
	if err != nil {
		return err
	}
	m := new(eventv1.ChunkManifest)
	if err := proto.Unmarshal(data, m); err != nil {
		return fmt.Errorf("%w: %w", events.ErrMalformed, err)
	}
	return c.message(m.ProtoReflect())
}
