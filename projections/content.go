package projections

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A ContentRef is a record's reference to a blob.
type ContentRef struct {
	Sum  [32]byte
	Kind ContentKind
	// Use reports that the reference makes deleted content count as stored again. See [deletion.Uses].
	Use bool
}

// ContentKind says what the reader of a log may expect of a blob.
type ContentKind uint8

// These are the kinds of content.
const (
	OptionalContent ContentKind = iota // may never have been stored, or may have been swept
	RequiredContent                    // is stored unless it was deleted
	ManifestContent                    // is required, and lists more required content
)

var emptySum = sha256.Sum256(nil)

// ContentOf returns the blobs that one of Shardy's records refers to, possibly with repeats. Unlike
// References, it omits the 32-byte values that are not blobs. It returns ErrForeign for a record of a
// newer release.
func ContentOf(r events.Record) (refs []ContentRef, _ error) {
	fact, err := events.Decode(r)
	if errors.Is(err, events.ErrUnknownType) {
		return nil, fmt.Errorf("%w: %w", ErrForeign, err)
	}
	if err != nil {
		return nil, err
	}
	envelope, err := events.DecodeEnvelope(r)
	if err != nil {
		return nil, err
	}
	w := contentWalk{}
	kind := RequiredContent
	switch f := fact.(type) {
	case *eventv1.ContentClaimed, *eventv1.ResultRejected:
		// An upload that nothing uses may have been swept, and a rejected output is only what its worker has claimed.
		kind = OptionalContent
	case *eventv1.ModuleAdmitted:
		w.add(f.Original, OptionalContent)
	}
	used, manifest := deletion.Uses(r.Stream, fact) // It also knows the hashes that are not in a BlobRef.
	w.use = true
	for _, ref := range used {
		w.add(ref.Sha256, kind)
	}
	w.add(manifest.GetSha256(), ManifestContent)
	w.use = false
	if _, ok := fact.(interface{ GetReleased() []*eventv1.BlobRef }); ok {
		kind = OptionalContent // The facts of a chain also name states that were erased long ago.
	}
	// A command may refer to content that its decision has not accepted.
	err = errors.Join(w.message(fact.ProtoReflect(), kind), w.message(envelope.ProtoReflect(), OptionalContent))
	return w.refs, err
}

// ChunksOf returns the blobs that a manifest lists.
func ChunksOf(manifest []byte) ([]ContentRef, error) {
	m := new(eventv1.ChunkManifest)
	if err := proto.Unmarshal(manifest, m); err != nil {
		return nil, fmt.Errorf("%w: %w", events.ErrMalformed, err)
	}
	w := contentWalk{use: true}
	err := w.message(m.ProtoReflect(), RequiredContent)
	return w.refs, err
}

type contentWalk struct {
	refs []ContentRef
	use  bool // for the references that are added next
}

func (w *contentWalk) add(sum []byte, kind ContentKind) {
	if len(sum) != sha256.Size {
		return
	}
	if [32]byte(sum) == emptySum {
		kind = OptionalContent
	}
	w.refs = append(w.refs, ContentRef{[32]byte(sum), kind, w.use})
}

func (w *contentWalk) message(m protoreflect.Message, kind ContentKind) (err error) {
	if len(m.GetUnknown()) > 0 {
		return fmt.Errorf("%w: %s has unknown fields", ErrForeign, m.Descriptor().Name())
	}
	switch m := m.Interface().(type) {
	case *eventv1.BlobRef:
		w.add(m.Sha256, kind)
		return nil
	case *eventv1.JobSpec:
		w.add(m.Module, kind)
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Kind() != protoreflect.MessageKind || f.IsMap():
		case f.IsList():
			for list, i := v.List(), 0; i < list.Len() && err == nil; i++ {
				err = w.message(list.Get(i).Message(), kind)
			}
		case isManifest(f) && kind == RequiredContent:
			err = w.message(v.Message(), ManifestContent)
		default:
			err = w.message(v.Message(), kind)
		}
		return err == nil
	})
	return err
}
