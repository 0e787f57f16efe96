package blobs

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"path"
	"slices"

	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/events/logread"
)

// Erase removes every copy of the given blobs, whatever their age: objects, temporary files, entries of packs, and
// staged copies in the log and its archives. When it returns nil, the removal is durable. Blobs that do not exist are
// ignored. If some copy cannot be removed, Erase still removes the others, and the error names the place; calling it
// again is safe. Much of its cost is per call, so callers should pass many blobs at once.
//
// The caller MUST ensure that no process puts or renews one of the blobs during the call, and that every other
// process calls Forget before it next does so. All other calls, including sweeps and erasures, may run concurrently
// in any process. A later Put stores a blob again.
//
// If ctx has a fence (see logread.Fence), the caller need only keep others from putting the blobs until an erasure of
// them has ended and the fence has been passed. A call that is still running then removes nothing that they put.
//
// Erase does not reach backups, or the old versions that a versioned bucket keeps.
func (s *Store) Erase(ctx context.Context, sums [][32]byte) error {
	return s.erase(ctx, sums, s.eraseStaged)
}

// Remove is like Erase, but the log's files may keep the content until Purge is called for the series, which is a
// number that the caller chooses. The calls of a series would otherwise rewrite the same files again and again.
func (s *Store) Remove(ctx context.Context, series uint64, sums [][32]byte) error {
	if log, ok := s.stager.(events.Purger); ok {
		return s.erase(ctx, sums, func(ctx context.Context, sums [][32]byte) error { return log.RemoveStaged(ctx, series, sums) })
	}
	return s.Erase(ctx, sums)
}

// Purge completes a series, whichever processes have made its calls. It never removes a blob that was put again, so
// it needs no fence.
func (s *Store) Purge(ctx context.Context, series uint64) error {
	if log, ok := s.stager.(events.Purger); ok {
		if err := log.PurgeStaged(ctx, series); err != nil {
			return fmt.Errorf("erase content: %w", err)
		}
	}
	return nil
}

func (s *Store) erase(ctx context.Context, sums [][32]byte, eraseInLog func(context.Context, [][32]byte) error) error {
	if len(sums) == 0 {
		return nil
	}
	defer s.dropCached(sums)
	// The bucket comes first, because the log needs free space to replace its segments.
	bucketErr := s.eraseInBucket(ctx, sums)
	logErr := logread.FenceOf(ctx).Check(ctx) // A log server checks it again.
	if logErr == nil {
		logErr = eraseInLog(ctx, sums)
	}
	if err := errors.Join(bucketErr, logErr); err != nil {
		return fmt.Errorf("erase content: %w", err)
	}
	return nil
}

// Delete is like Erase, for one blob.
func (s *Store) Delete(ctx context.Context, sum [32]byte) error {
	return s.Erase(ctx, [][32]byte{sum})
}

// Forget drops what this process knows about blobs that another process has erased, so that it no longer serves them
// from memory, and a later Put stores them again. It does not block, and is harmless for blobs that still exist.
func (s *Store) Forget(sums [][32]byte) {
	if log, ok := s.stager.(events.Forgetter); ok {
		log.ForgetStaged(sums)
	}
	s.dropCached(sums)
}

func (s *Store) dropCached(sums [][32]byte) {
	s.loose.forget(sums)
	s.packs.forget(sums)
}

func (s *Store) eraseStaged(ctx context.Context, sums [][32]byte) error {
	switch log := s.stager.(type) {
	case nil:
		return nil
	case events.Eraser:
		return log.EraseStaged(ctx, sums)
	case StagedSweeper:
		for _, sum := range sums {
			if _, err := log.Unstage(ctx, sum, endOfTime); err != nil {
				return err
			}
		}
		return log.Reclaim(ctx)
	}
	for _, sum := range sums {
		if _, err := s.staged(ctx, sum); err == nil {
			return fmt.Errorf("%w: blob %x is in an event log that cannot remove it", events.ErrUnsupported, sum)
		} else if !errors.Is(err, ErrNotFound) {
			return err
		}
	}
	return nil
}

// A sumSet is a set of hashes.
type sumSet map[[32]byte]bool

// eraseInBucket checks the marker before and after its work, because nothing is found in an empty mount point.
func (s *Store) eraseInBucket(ctx context.Context, sums [][32]byte) error {
	if err := s.backend.checkMarker(ctx); err != nil {
		return err
	}
	erased := make(sumSet, len(sums))
	for _, sum := range sums {
		erased[sum] = true
	}
	return errors.Join(s.loose.erase(ctx, erased), s.packs.erase(ctx, erased), s.backend.checkMarker(ctx))
}

// inParallel calls do for every element, even after a failure, and returns the first error.
func inParallel[T any](ctx context.Context, all iter.Seq[T], do func(T) error) error {
	var group errgroup.Group
	group.SetLimit(parallelPuts)
	for x := range all {
		if ctx.Err() != nil {
			break
		}
		group.Go(func() error { return do(x) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return unavailable(ctx, ctx.Err())
}

// cannotErase describes a failure to remove content from the given key or directory of the bucket.
func cannotErase(ctx context.Context, key string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s in the blob store: %w", key, unavailable(ctx, err))
}

const (
	listPageSize = 1000
	// keysPerPage is the number of requests for single keys that cost about as much as one page of a listing.
	keysPerPage = 8
)

// erase removes the objects of the given blobs.
func (s *looseStore) erase(ctx context.Context, erased sumSet) error {
	if s.backend.dir != nil {
		return s.eraseFiles(ctx, erased)
	}
	parts := map[byte][]string{}
	for sum := range erased {
		parts[sum[0]] = append(parts[sum[0]], Key(sum))
	}
	return inParallel(ctx, maps.Values(parts), func(keys []string) error {
		slices.Sort(keys)
		present, err := s.existing(ctx, keys)
		if err != nil {
			return cannotErase(ctx, keys[0][:3], err)
		}
		for _, key := range present {
			if err := s.eraseObject(ctx, key); err != nil {
				return cannotErase(ctx, key, err)
			}
		}
		return nil
	})
}

// eraseObject removes one object of a blob, unless the context's fence has been passed.
func (s *looseStore) eraseObject(ctx context.Context, key string) error {
	sum, err := blobOf(key) // No reader relies on an object with any other key.
	if f := logread.FenceOf(ctx); err == nil && !f.IsZero() {
		return s.removeIf(ctx, sum, key, f.Check)
	}
	if s.backend.dir != nil {
		return ignoreMissing(os.Remove(s.backend.dir.path(key)))
	}
	return ignoreNotFound(s.backend.bucket.Delete(ctx, key))
}

// existing returns the objects whose keys begin with one of the given ones, which are sorted and have the same first
// directory. Most small blobs are not objects, so it lists that directory for as long as this costs less than asking
// for each key.
func (s *looseStore) existing(ctx context.Context, keys []string) (present []string, err error) {
	options := &blob.ListOptions{Prefix: keys[0][:3]}
	token := blob.FirstPageToken
	for range len(keys) / keysPerPage {
		var page []*blob.ListObject
		if page, token, err = s.backend.bucket.ListPage(ctx, token, listPageSize, options); err != nil {
			return nil, err
		}
		for _, obj := range page {
			if _, found := slices.BinarySearch(keys, obj.Key[:min(len(obj.Key), keyLen)]); found {
				present = append(present, obj.Key)
			}
		}
		if len(token) == 0 {
			return present, nil
		}
	}
	present = nil
	for _, key := range keys {
		objects, err := s.backend.list(ctx, key)
		if err != nil {
			return nil, err
		}
		for _, obj := range objects {
			present = append(present, obj.Key)
		}
	}
	return present, nil
}

// eraseFiles removes the files of blobs, including temporary ones.
func (s *looseStore) eraseFiles(ctx context.Context, erased sumSet) error {
	dirs := map[string]bool{}
	for sum := range erased {
		dirs[path.Dir(Key(sum))] = true
	}
	isErased := func(name string) bool {
		sum, err := hex.DecodeString(name[:min(len(name), 64)])
		return err == nil && len(sum) == 32 && erased[[32]byte(sum)]
	}
	failure := inParallel(ctx, maps.Keys(dirs), func(dir string) error {
		return cannotErase(ctx, dir, s.removeAll(ctx, dir, isErased))
	})
	// An earlier call may have been interrupted between a removal and its sync.
	return errors.Join(failure, inParallel(ctx, maps.Keys(dirs), func(dir string) error {
		return cannotErase(ctx, dir, ignoreMissing(durable.SyncDir(s.backend.dir.path(dir))))
	}))
}

// removeAll removes the matching files of a directory. It lists the directory until none is left, because a sweep may
// be moving one aside and back.
func (s *looseStore) removeAll(ctx context.Context, dir string, match func(name string) bool) error {
	for found := true; found; {
		found = false
		entries, err := os.ReadDir(s.backend.dir.path(dir))
		if err != nil {
			return ignoreMissing(err)
		}
		for _, e := range entries {
			if !match(e.Name()) {
				continue
			}
			found = true
			if err := s.eraseObject(ctx, dir+"/"+e.Name()); err != nil {
				return err
			}
		}
	}
	return nil
}
