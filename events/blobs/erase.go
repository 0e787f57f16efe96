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
// Erase does not reach backups, or the old versions that a versioned bucket keeps.
func (s *Store) Erase(ctx context.Context, sums [][32]byte) error {
	if len(sums) == 0 {
		return nil
	}
	defer s.dropCached(sums)
	// The bucket comes first, because the log needs free space to replace its segments.
	if err := errors.Join(s.eraseInBucket(ctx, sums), s.eraseStaged(ctx, sums)); err != nil {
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
		return s.backend.dir.erase(ctx, erased)
	}
	parts := map[byte][]string{}
	for sum := range erased {
		parts[sum[0]] = append(parts[sum[0]], Key(sum))
	}
	return inParallel(ctx, maps.Values(parts), func(keys []string) error {
		slices.Sort(keys)
		present, err := s.mayExist(ctx, keys)
		if err != nil {
			return cannotErase(ctx, keys[0][:3], err)
		}
		for _, key := range present {
			if err := ignoreNotFound(s.backend.bucket.Delete(ctx, key)); err != nil {
				return cannotErase(ctx, key, err)
			}
		}
		return nil
	})
}

// mayExist filters sorted keys that have the same first directory. Most small blobs are not objects, so it lists that
// directory for as long as this costs less than asking for each key.
func (s *looseStore) mayExist(ctx context.Context, keys []string) (present []string, err error) {
	options := &blob.ListOptions{Prefix: keys[0][:3]}
	token := blob.FirstPageToken
	for range len(keys) / keysPerPage {
		var page []*blob.ListObject
		if page, token, err = s.backend.bucket.ListPage(ctx, token, listPageSize, options); err != nil {
			return nil, err
		}
		for _, obj := range page {
			if _, found := slices.BinarySearch(keys, obj.Key); found {
				present = append(present, obj.Key)
			}
		}
		if len(token) == 0 {
			return present, nil
		}
	}
	return keys, nil
}

// erase removes the files of blobs, including temporary ones.
func (f *localDir) erase(ctx context.Context, erased sumSet) error {
	dirs := map[string]bool{}
	for sum := range erased {
		dirs[path.Dir(Key(sum))] = true
	}
	isErased := func(name string) bool {
		sum, err := hex.DecodeString(name[:min(len(name), 64)])
		return err == nil && len(sum) == 32 && erased[[32]byte(sum)]
	}
	failure := inParallel(ctx, maps.Keys(dirs), func(dir string) error {
		return cannotErase(ctx, dir, f.removeAll(dir, isErased))
	})
	// An earlier call may have been interrupted between a removal and its sync.
	return errors.Join(failure, inParallel(ctx, maps.Keys(dirs), func(dir string) error {
		return cannotErase(ctx, dir, ignoreMissing(durable.SyncDir(f.path(dir))))
	}))
}

// removeAll removes the matching files of a directory. It lists the directory until none is left, because a sweep may
// be moving one aside and back.
func (f *localDir) removeAll(dir string, match func(name string) bool) error {
	for found := true; found; {
		found = false
		entries, err := os.ReadDir(f.path(dir))
		if err != nil {
			return ignoreMissing(err)
		}
		for _, e := range entries {
			if !match(e.Name()) {
				continue
			}
			found = true
			if err := ignoreMissing(os.Remove(f.path(dir + "/" + e.Name()))); err != nil {
				return err
			}
		}
	}
	return nil
}
