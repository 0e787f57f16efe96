package logcopy

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections"
)

const (
	contentBatch  = 1024 // blobs in memory at once, which is at most 64 MiB
	parallelReads = 32   // hides the latency of a remote log
)

// openStore opens the bucket as one side sees it. A new store has no cached content.
func (c *copier) openStore(ctx context.Context, s Side) (*blobs.Store, error) {
	return blobs.Open(ctx, c.Bucket, blobs.Options{Log: s.Log})
}

// copyContent makes the source's small content durable in the target. Content that the target
// already has is only renewed.
func (c *copier) copyContent(ctx context.Context) (err error) {
	store, err := c.openStore(ctx, c.Target)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	err = c.eachContent(ctx, CopyingContent, func(batch []events.Blob) error { return c.put(ctx, store, batch) })
	if err != nil || c.result.DamagedPacks == 0 {
		return err
	}
	return c.checkDamage(ctx, store)
}

// put makes blobs durable in the target's store.
func (c *copier) put(ctx context.Context, store *blobs.Store, batch []events.Blob) error {
	return c.retry(ctx, func() error {
		// The search for a missing blob makes the store read which packs the target has, including
		// those of an earlier attempt.
		if _, err := store.Has(ctx, [32]byte{}); err != nil {
			return err
		}
		if err := store.PutAll(ctx, batch); err != nil || store.Packs() {
			return err
		}
		return events.SyncStaged(ctx, c.Target.Log.(events.Atomic)) // Every Stager is Atomic.
	})
}

// compareContent reads all small content back from the target. Every read verifies the hash. It lists
// the source's content again, so that it also notices blobs that were added after copyContent.
func (c *copier) compareContent(ctx context.Context) (err error) {
	store, err := c.openStore(ctx, c.Target)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	return c.eachContent(ctx, ComparingContent, func(batch []events.Blob) error {
		for _, b := range batch {
			c.result.Blobs++
			c.result.BlobBytes += int64(len(b.Data()))
		}
		return c.inParallel(ctx, len(batch), func(ctx context.Context, i int) error {
			_, err := store.Get(ctx, batch[i].Sum(), events.MaxStagedBytes)
			if errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrCorrupt) {
				return fmt.Errorf("%w: %w", ErrDiffers, err)
			}
			return err
		})
	})
}

// inParallel calls do for each index below n, and repeats a call after a short outage.
func (c *copier) inParallel(ctx context.Context, n int, do func(context.Context, int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	for first := range min(n, parallelReads) {
		group.Go(func() (err error) {
			for i := first; i < n && err == nil; i += parallelReads {
				err = c.retry(ctx, func() error { return do(ctx, i) })
			}
			return err
		})
	}
	return group.Wait()
}

// eachContent passes each blob that can be found only through the source log to do, once. Those are
// the blobs in the log itself, and those in packs, unless they are deleted. It holds their hashes in memory.
func (c *copier) eachContent(ctx context.Context, phase Phase, do func([]events.Blob) error) (err error) {
	store, err := c.openStore(ctx, c.Source)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	seen := projections.BlobSet{}
	c.result.DamagedPacks = 0
	var batch []events.Blob
	flush := func() error {
		if len(batch) == 0 {
			return nil
		}
		err := do(batch)
		batch = batch[:0]
		c.Progress(phase, int64(len(seen)), 0)
		return err
	}
	for _, all := range []iter.Seq2[events.Blob, error]{c.staged(ctx, store), c.packed(ctx, store)} {
		for b, err := range all {
			if err == nil && !seen.Has(b.Sum()) && c.erased[b.Sum()] == nil {
				seen[b.Sum()] = struct{}{}
				batch = append(batch, b)
				if len(batch) == contentBatch {
					err = flush()
				}
			}
			if err != nil {
				return err
			}
		}
	}
	return flush()
}

// packed yields the intact blobs in the bucket's packs, unless the source knows of no pack. It counts
// the damaged packs.
func (c *copier) packed(ctx context.Context, store *blobs.Store) iter.Seq2[events.Blob, error] {
	return func(yield func(events.Blob, error) bool) {
		var hasPacks bool
		err := c.retry(ctx, func() (err error) {
			hasPacks, err = logread.Optional(c.Source.Log, events.PackStream).Exists(ctx)
			return err
		})
		if err != nil {
			yield(events.Blob{}, err)
			return
		}
		if !hasPacks {
			return
		}
		for b, err := range store.Packed(ctx) {
			if errors.Is(err, blobs.ErrCorrupt) {
				c.result.DamagedPacks++
			} else if !yield(b, err) {
				return
			}
		}
	}
}

// staged yields the blobs that the source log stores itself.
func (c *copier) staged(ctx context.Context, store *blobs.Store) iter.Seq2[events.Blob, error] {
	return func(yield func(events.Blob, error) bool) {
		log, ok := c.Source.Log.(events.Stager)
		if !ok {
			return
		}
		sums, err := c.stagedCandidates(ctx, store)
		if err != nil {
			yield(events.Blob{}, err)
			return
		}
		for sums := range slices.Chunk(sums, contentBatch) {
			found := make([]*events.Blob, len(sums))
			err := c.inParallel(ctx, len(sums), func(ctx context.Context, i int) error {
				data, err := log.Staged(ctx, sums[i])
				if errors.Is(err, events.ErrNotFound) {
					return nil
				}
				found[i] = new(events.NewBlob(data))
				if err == nil && found[i].Sum() != sums[i] {
					return fmt.Errorf("%w: %x", blobs.ErrCorrupt, sums[i])
				}
				return err
			})
			if err != nil {
				yield(events.Blob{}, err)
				return
			}
			for _, b := range found {
				if b != nil && !yield(*b, nil) {
					return
				}
			}
		}
	}
}

// A stagedLister is a log that can list its blobs, as the embedded log can.
type stagedLister interface {
	StagedBefore(ctx context.Context, at time.Time) iter.Seq2[[32]byte, error]
}

// stagedCandidates returns the hashes that the source may store, in the order of their first
// reference. Blobs that are read together thus share a pack in the target. A log server cannot list
// its blobs, so it is asked for every hash in the events.
func (c *copier) stagedCandidates(ctx context.Context, store *blobs.Store) (sums [][32]byte, _ error) {
	seen := projections.BlobSet{}
	add := func(sum [32]byte) {
		if !seen.Has(sum) {
			seen[sum] = struct{}{}
			sums = append(sums, sum)
		}
	}
	err := projections.EachReference(ctx, ownLog{Log: c.Source.Log, c: c}, store, add)
	log, ok := c.Source.Log.(stagedLister)
	if !ok {
		return sums, err
	}
	// The list is complete by itself, so a lost manifest or a newer record only worsens the order.
	for sum, err := range log.StagedBefore(ctx, time.Now().AddDate(1000, 0, 0)) { // regardless of a wrong clock
		if err != nil {
			return nil, err
		}
		add(sum)
	}
	return sums, nil
}

// ownLog is the source as projections.References needs it: without foreign events and short outages.
type ownLog struct {
	events.Log
	c *copier
}

func (l ownLog) ReadAll(ctx context.Context, after events.Position, _ events.Filter) iter.Seq2[events.Record, error] {
	return l.c.ownEvents(ctx, l.c.Source, after)
}
