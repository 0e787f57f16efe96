package orchestrator

import (
	"context"
	"io"
	"time"

	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/host/deleter"
	"github.com/shardy-network/orchestrator/actors/host/stored"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// streamingStore is a blobStore that also writes content which is not in memory.
type streamingStore struct {
	blobStore
	gated deleter.Store
	temp  *stored.TempDir // for the referee; may be nil
}

func newStreamingStore(s deleter.Store) streamingStore {
	return streamingStore{blobStore: blobStore{Store: s}, gated: s}
}

// hostContent returns the store of the actor host and its referee.
func (o *Orchestrator) hostContent() host.Blobs {
	store := newStreamingStore(o.gate.Store())
	if o.cfg.DataDir != "" {
		store.temp = stored.OpenTempDir(o.cfg.DataDir, o.storage.spareInDataDir)
	}
	if o.cluster != nil {
		return retryingStore{store}
	}
	return store
}

func (s streamingStore) TempDir() *stored.TempDir { return s.temp }

func storeRef(ref *eventv1.BlobRef) blobs.Ref {
	return blobs.Ref{Sum: [32]byte(ref.Sha256), Size: ref.Size}
}

func uploadOf(scope string, content *eventv1.BlobRef) blobs.Upload {
	return blobs.Upload{Scope: scope, Content: storeRef(content)}
}

func (s streamingStore) PutStream(ctx context.Context, ref *eventv1.BlobRef, open func() (io.ReadCloser, error)) error {
	return asLogError(s.gated.PutStream(ctx, storeRef(ref), open))
}

func (s streamingStore) MissingBlocks(ctx context.Context, scope string, content *eventv1.BlobRef) ([]uint32, error) {
	return s.gated.MissingBlocks(ctx, uploadOf(scope, content))
}

func (s streamingStore) LacksBlock(ctx context.Context, scope string, content *eventv1.BlobRef, index uint32) (bool, error) {
	return s.gated.LacksBlock(ctx, uploadOf(scope, content), index)
}

func (s streamingStore) PutBlock(ctx context.Context, scope string, content *eventv1.BlobRef, index uint32, coded []byte) error {
	return s.gated.PutBlock(ctx, uploadOf(scope, content), index, coded)
}

func (s streamingStore) JoinBlocks(ctx context.Context, scope string, content *eventv1.BlobRef) error {
	return s.gated.JoinBlocks(ctx, uploadOf(scope, content))
}

func (s streamingStore) DropBlocks(ctx context.Context, scope string, content *eventv1.BlobRef) error {
	return s.gated.DropBlocks(ctx, uploadOf(scope, content))
}

// allowsLargeStates reports whether a large state could find workers. If those that are connected cannot transfer it,
// they would leave its chunk waiting, although they can compute that in one piece.
func (o *Orchestrator) allowsLargeStates(ctx context.Context) bool {
	if o.host.Rules() < blocks.Rules {
		return false
	}
	stats, err := o.host.Stats(ctx)
	return err == nil && !stats.Dispatch.LacksLargeContent
}

// expireBlocksEvery is the interval at which the blocks of abandoned uploads are removed.
const expireBlocksEvery = 5 * time.Minute

// expireBlocks removes them until ctx ends.
func (o *Orchestrator) expireBlocks(ctx context.Context) {
	for {
		if err := o.storage.blobs.ExpireBlocks(ctx, time.Now()); err != nil && ctx.Err() == nil {
			o.cfg.Logger.Warn("cannot remove the blocks of abandoned uploads", "error", err)
		}
		if ctxtime.Sleep(ctx, expireBlocksEvery) != nil {
			return
		}
	}
}
