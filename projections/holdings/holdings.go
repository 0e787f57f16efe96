// Package holdings keeps an index, derived from the log, of the work and the tenants that hold each
// blob. It yields the stored bytes of a tenant, and the content that a deletion must erase.
//
//   - A job holds its module, shared data, verification key and input, and every output and proof
//     that a worker or the referee returned for it. Of these results, only a verdict's output counts
//     for the tenant, so that a dishonest worker cannot use up its quota.
//   - A pipeline holds the same for its stages, its manifests with their chunks, and the outputs that
//     it has reused. Its jobs hold only their results, and their inputs if a manifest cannot be read.
//   - An upload is held by its claim, which counts for each tenant of the token that sent it.
//   - A module holds its source. A claim on the source lasts as long as one on the module would.
//
// The index is kept in memory and has no pointer per blob. It is built when it is first asked, so a
// deployment that uses neither deletion nor quotas does not pay for it. It takes about 400 bytes for
// a job with its own input and output, until that job is deleted.
package holdings

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Log is the part of the event log that an Index reads.
type Log interface {
	projections.Reader
	Head(ctx context.Context) (events.Position, error)
}

// Blobs is the part of the blob store that an Index reads. For a missing blob, its methods MUST
// return an error that matches events.ErrNotFound.
type Blobs interface {
	projections.BlobReader
	Size(ctx context.Context, sum [32]byte) (int64, error)
}

var indexed = events.Filter{Types: append(
	deletion.UsingTypes(),
	"TaskVerified", "JobDeadLettered", "JobCancelled", "JobRequeued", "VerdictReused", "Pipeline",
	"ContentDeleted", "ClaimReleased", "Deletion", "Erasure",
)}

// An Index is safe for concurrent use. Each answer reflects everything that was in the log when it
// was asked for.
type Index struct {
	log   Log
	store Blobs

	lock     chan struct{} // a mutex that can be waited for with a context; guards the fields below
	position events.Position
	state    *state
}

// New returns an index. It does not read the log.
func New(log Log, store Blobs) *Index {
	return &Index{log: log, store: store, lock: make(chan struct{}, 1), state: newState()}
}

// StoredBytes returns the total size of the distinct content that a tenant holds.
func (x *Index) StoredBytes(ctx context.Context, tenant string) (bytes uint64, err error) {
	err = x.read(ctx, func(s *state) { bytes = s.storedBytes[s.tenantIDs[tenant]] })
	return bytes, err
}

// User returns one of the tenants whose undeleted work holds a blob, or "".
func (x *Index) User(ctx context.Context, sum [32]byte, tenants []string) (user string, err error) {
	err = x.read(ctx, func(s *state) {
		for _, tenant := range tenants {
			if s.held[holding{s.tenantIDs[tenant], s.blobIDs[sum]}].work > 0 {
				user = tenant
			}
		}
	})
	return user, err
}

// Spared returns the indexes of those of the announced blobs that are in use again, and the total
// size of the others.
func (x *Index) Spared(ctx context.Context, announced [][32]byte) (spared []uint32, erasedBytes uint64, err error) {
	err = x.read(ctx, func(s *state) {
		for i, sum := range announced {
			if b := s.blobIDs[sum]; s.unheld[b] {
				erasedBytes += uint64(s.blobs[b].size)
			} else {
				spared = append(spared, uint32(i))
			}
		}
	})
	return spared, erasedBytes, err
}

// read applies the log up to its end, and then calls answer. If it fails or ctx is cancelled, the
// next call continues where this one stopped.
func (x *Index) read(ctx context.Context, answer func(*state)) error {
	head, err := x.log.Head(ctx)
	if err != nil {
		return err
	}
	select {
	case x.lock <- struct{}{}:
		defer func() { <-x.lock }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if x.position < head {
		for r, err := range projections.OwnRecords(x.log.ReadAll(ctx, x.position, indexed)) {
			if err != nil {
				return err
			}
			if err := x.apply(ctx, r); err != nil {
				return fmt.Errorf("index the content of %s: %w", r.Stream, err)
			}
			x.position = r.Pos
		}
		x.position = max(x.position, head)
	}
	answer(x.state)
	return nil
}

// apply reads all that it needs from the store before it changes any holding, so it can be repeated
// after an error.
func (x *Index) apply(ctx context.Context, r events.Record) error {
	fact, err := events.Decode(r)
	if errors.Is(err, events.ErrUnknownType) { // The filter matches prefixes of type names.
		return nil
	}
	if err != nil {
		return err
	}
	refs, err := projections.UsedContent(ctx, x.store, r.Stream, fact)
	if err != nil {
		return err
	}
	if f, ok := fact.(*eventv1.JobSubmitted); ok && len(refs) == 0 && x.state.lacksManifest(f.Spec.GetPipeline()) && len(f.Spec.GetInput().GetSha256()) == sha256.Size {
		refs = append(refs, f.Spec.Input)
	}
	used := make([]blobID, len(refs))
	for i, ref := range refs {
		if used[i], err = x.blobID(ctx, ref); err != nil {
			return err
		}
	}
	if err := x.state.applyDeletion(r.Stream, fact); err != nil {
		return err
	}
	entityType, id, _ := strings.Cut(r.Stream, "-")
	x.state.apply(entityType, id, fact, used, r.Time.UnixMicro())
	return nil
}

func (x *Index) blobID(ctx context.Context, ref *eventv1.BlobRef) (blobID, error) {
	s, sum, size := x.state, [32]byte(ref.Sha256), ref.Size
	if b, ok := s.blobIDs[sum]; ok {
		return b, nil
	}
	if size == 0 && sum != emptySum {
		stored, err := x.store.Size(ctx, sum)
		if err != nil && !errors.Is(err, events.ErrNotFound) {
			return 0, err
		}
		size = uint64(stored)
	}
	s.blobIDs[sum] = blobID(len(s.blobs))
	s.blobs = append(s.blobs, blob{size: uint32(min(size, math.MaxUint32))})
	return s.blobIDs[sum], nil
}
