package client

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/events/blocks"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	// parallelBlocks is the number of blocks in flight, each in its own call. A broken link loses at most those.
	parallelBlocks = 4
	// maxJoins limits the attempts to join an upload whose stored blocks keep disappearing.
	maxJoins = 8
)

// hashChunk returns the reference to a chunk's content.
func hashChunk(ctx context.Context, chunk Chunk) (*eventv1.BlobRef, error) {
	h := sha256.New()
	size, err := chunk.Copy(ctx, h)
	return &eventv1.BlobRef{Sha256: h.Sum(nil), Size: uint64(size)}, err
}

// storeLarge uploads a chunk that has a Source, and returns its reference.
func (u *uploader) storeLarge(ctx context.Context, chunk Chunk) (*eventv1.BlobRef, error) {
	ref, err := hashChunk(ctx, chunk)
	if err != nil {
		return nil, err
	}
	var missing []uint32
	err = u.retry(ctx, func(ctx context.Context) error {
		res, err := u.client.FindBlocks(ctx, &operatorv1.FindBlocksRequest{Content: ref, Pipeline: u.pipeline})
		missing = res.GetMissing()
		return err
	})
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return nil, connect.NewError(connect.CodeUnimplemented,
			fmt.Errorf("a chunk has %d bytes, but this orchestrator's release accepts 16 MiB: upgrade it", ref.Size))
	}
	if err != nil {
		return nil, err
	}
	known := ref.Size
	for _, index := range missing {
		known -= min(known, uint64(blocks.Len(ref.Size, index)))
	}
	if known > 0 {
		u.progress(known, true)
	}
	return ref, u.completeUpload(ctx, chunk.Source, ref, missing)
}

// completeUpload sends the missing blocks and joins them.
func (u *uploader) completeUpload(ctx context.Context, source io.ReaderAt, ref *eventv1.BlobRef, missing []uint32) error {
	progress := u.progress
	for range maxJoins {
		if err := u.putBlocks(ctx, source, ref, missing, progress); err != nil {
			return err
		}
		err := u.retry(ctx, func(ctx context.Context) error {
			res, err := u.client.JoinBlocks(ctx, &operatorv1.JoinBlocksRequest{Content: ref, Pipeline: u.pipeline})
			missing = res.GetMissing()
			return err
		})
		if Reason(err) == "CONTENT_MISMATCH" {
			return fmt.Errorf("a chunk has changed during its upload, or was damaged; submit it again: %w", err)
		}
		if err != nil || len(missing) == 0 {
			return err
		}
		progress = func(uint64, bool) {} // These blocks have been counted.
	}
	return errors.New("the orchestrator keeps losing the blocks of an upload: check its log and its disk space")
}

func (u *uploader) putBlocks(ctx context.Context, source io.ReaderAt, ref *eventv1.BlobRef, indices []uint32, progress Progress) error {
	group, ctx := errgroup.WithContext(ctx)
	for first := range min(len(indices), parallelBlocks) {
		group.Go(func() error {
			buf := make([]byte, blocks.Size)
			coded := make([]byte, 0, blocks.Size+blocks.Size/64)
			for i := first; i < len(indices); i += parallelBlocks {
				block := buf[:blocks.Len(ref.Size, indices[i])]
				if err := readAt(source, block, int64(indices[i])*blocks.Size); err != nil {
					return err
				}
				req := &operatorv1.PutBlocksRequest{
					Content: ref,
					Blocks:  []*operatorv1.Block{{Index: indices[i], Data: blocks.Encode(coded, block)}},
				}
				err := u.retry(ctx, func(ctx context.Context) error {
					_, err := u.client.PutBlocks(ctx, req)
					return err
				})
				if err != nil {
					return err
				}
				progress(uint64(len(block)), false)
			}
			return nil
		})
	}
	return group.Wait()
}

// refuseLargeProofs makes the chunks fail before their upload that are too large for a job with a proof.
func refuseLargeProofs(chunks iter.Seq[Chunk]) iter.Seq[Chunk] {
	return func(yield func(Chunk) bool) {
		for chunk := range chunks {
			if chunk.Size > blocks.MaxWhole {
				err := fmt.Errorf("a chunk has %d bytes, but a job with a proof can have at most 64 MiB: use smaller chunks", chunk.Size)
				chunk = Chunk{Read: func() ([]byte, error) { return nil, connect.NewError(connect.CodeInvalidArgument, err) }}
			}
			if !yield(chunk) {
				return
			}
		}
	}
}
