package blobs

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/events/logread"
)

// erase removes blobs from all packs. It reads only the packs that the index names for those blobs, and the
// packs that the index lacks: those of an earlier log, and those whose announcement has failed.
func (s *packStore) erase(ctx context.Context, erased sumSet) error {
	listed, leftovers, err := s.scanPacks(ctx)
	if err != nil || len(listed)+len(leftovers) == 0 {
		return err
	}
	suspects, err := s.suspectPacks(ctx, listed, erased)
	if err != nil {
		return err
	}
	// A blob that is put after the erasure goes into a new pack, so these packs can be changed at any later time.
	if err := logread.FenceOf(ctx).Check(ctx); err != nil {
		return err
	}
	return errors.Join(
		inParallel(ctx, maps.Keys(suspects), func(id packID) error { return s.eraseFromPack(ctx, id, erased, suspects[id]) }),
		inParallel(ctx, slices.Values(leftovers), func(key string) error {
			return cannotErase(ctx, key, s.backend.dir.eraseLeftover(key, erased))
		}),
	)
}

// scanPacks returns the packs that exist or are claimed, and the keys of the temporary files of new packs. It reads a
// directory itself, because the driver's listing omits what it cannot read.
func (s *packStore) scanPacks(ctx context.Context) (ids []packID, leftovers []string, err error) {
	add := func(key string) {
		if id, ok := parsePackKey(strings.TrimSuffix(key, claimSuffix)); ok {
			ids = append(ids, id)
		} else if s.backend.dir != nil && isTemporaryPack(key) {
			leftovers = append(leftovers, key)
		}
	}
	if s.backend.dir == nil {
		for obj, err := range s.listPacks(ctx) {
			if err != nil {
				return nil, nil, err
			}
			add(obj.Key)
		}
		return ids, nil, nil
	}
	for part := range 256 {
		dir := fmt.Sprintf("%s%02x/", packPrefix, part)
		entries, err := os.ReadDir(s.backend.dir.path(dir))
		if ignoreMissing(err) != nil {
			return nil, nil, cannotErase(ctx, dir, err)
		}
		for _, e := range entries {
			add(dir + e.Name())
		}
	}
	return ids, leftovers, nil
}

// suspectPacks returns the packs that may hold one of the blobs. A value is true if the pack was written with one.
func (s *packStore) suspectPacks(
	ctx context.Context, listed []packID, erased sumSet,
) (suspects map[packID]bool, err error) {
	if s.index != nil {
		if err := s.index.catchUp(ctx); err != nil {
			return nil, err
		}
		if listed, err = s.index.unknown(ctx, listed); err != nil {
			return nil, err
		}
	}
	suspects = map[packID]bool{}
	for _, id := range listed {
		suspects[id] = false
	}
	if s.index == nil {
		return suspects, nil
	}
	for sum := range erased {
		ids, err := s.index.packsOf(ctx, sum, math.MaxInt)
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			suspects[id] = true
		}
	}
	return suspects, nil
}

// eraseFromPack removes blobs from one pack. Unless the pack is known to have had one of them, it relies on the pack's
// list of blobs. Otherwise it also compares their content, since that list may be damaged.
func (s *packStore) eraseFromPack(ctx context.Context, id packID, erased sumSet, known bool) error {
	isErased := func(b packedBlob) bool { return erased[b.sum] || erased[sha256.Sum256(b.data)] }
	f, err := s.readPack(ctx, id, func(refs []Ref) bool {
		return !known && !slices.ContainsFunc(refs, func(r Ref) bool { return erased[r.Sum] })
	})
	if err == nil && (slices.ContainsFunc(f.blobs, isErased) || s.backend.dir != nil && s.backend.dir.isClaimed(id)) {
		_, err = s.editPack(ctx, id, func(f packFile) ([]packedBlob, bool) {
			kept := slices.DeleteFunc(f.blobs, isErased)
			return kept, len(kept) < len(f.refs)
		})
	}
	if err == nil && known && s.backend.dir != nil { // The process that removed the blobs may not have synced its change.
		err = unavailable(ctx, ignoreMissing(durable.SyncDir(s.backend.dir.path(path.Dir(id.key())))))
	}
	switch {
	case errors.Is(err, ErrCorrupt):
		return fmt.Errorf("%w: the damaged pack %s may still hold the content; restore that file from a backup, or remove it", ErrCorrupt, id.key())
	case err != nil:
		return fmt.Errorf("%s in the blob store: %w", id.key(), err)
	}
	return nil
}

// eraseLeftover removes the temporary file of a new pack if it lists one of the blobs. Any other such file may belong
// to an upload that is still running.
func (f *localDir) eraseLeftover(key string, erased sumSet) error {
	file, err := os.Open(f.path(key))
	if err != nil {
		return ignoreMissing(err)
	}
	const head = len(packMagic) + 4
	data, err := io.ReadAll(io.LimitReader(file, int64(head+maxPackBlobs*packEntryBytes)))
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	for entry := range slices.Chunk(data[min(head, len(data)):], packEntryBytes) {
		if len(entry) == packEntryBytes && erased[[32]byte(entry)] {
			return errors.Join(ignoreMissing(os.Remove(f.path(key))), f.sync(key))
		}
	}
	return nil
}
