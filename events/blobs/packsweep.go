package blobs

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"
)

// sweepPacks removes the unwanted blobs from the packs that are old enough.
func (s *Store) sweepPacks(ctx context.Context, w *sweep) error {
	for obj, err := range s.listPacks(ctx) {
		if err != nil {
			return err
		}
		id, isPack := parsePackKey(obj.Key)
		switch {
		case !obj.ModTime.Before(w.before):
		case isPack:
			err = s.sweepPack(ctx, id, w)
		case s.dir != nil && isTemporaryPack(obj.Key):
			err = s.removeLeftover(ctx, obj.Key, w)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) sweepPack(ctx context.Context, id packID, w *sweep) error {
	s.rewriting[id.stripe()].Lock()
	defer s.rewriting[id.stripe()].Unlock()
	unwanted := func(r Ref) bool { return !w.keep(r.Sum) }
	f, err := s.readPack(ctx, id, func(refs []Ref) bool { return w.dry || !slices.ContainsFunc(refs, unwanted) })
	// If it is the hash in the list that is damaged, the content may still be needed.
	misnamed := func(b packedBlob) bool { return !w.keep(b.sum) && sha256.Sum256(b.data) != b.sum }
	if errors.Is(err, ErrCorrupt) || slices.ContainsFunc(f.blobs, misnamed) {
		w.done.Damaged++
		w.done.FirstDamaged = cmp.Or(w.done.FirstDamaged, id.key())
		return nil
	}
	if err != nil {
		return err
	}
	if f.blobs != nil {
		kept := slices.DeleteFunc(slices.Clone(f.blobs), func(b packedBlob) bool { return !w.keep(b.sum) })
		if replaced, err := s.shrinkPack(ctx, id, f.blobs, kept, w.before); !replaced {
			return err
		}
	}
	for _, r := range f.refs {
		if unwanted(r) {
			w.done.Removed++
			w.done.Bytes += int64(r.Size)
		} else {
			w.done.Kept++
		}
	}
	return nil
}

// shrinkPack replaces a pack that has the blobs old by one with the blobs kept, unless the pack was renewed at or after
// the given time.
//
// In a directory, touchPacked sets a file's time and then checks its size. If both happen before the replacement, the old file has
// the new time afterwards, and it is written back. Otherwise touchPacked sees the change and fails.
func (s *Store) shrinkPack(ctx context.Context, id packID, old, kept []packedBlob, before time.Time) (replaced bool, err error) {
	defer s.packs.Remove(id)
	renewed := func() bool { return false }
	if s.dir == nil {
		if now, err := s.bucket.Attributes(ctx, id.key()); err != nil || !now.ModTime.Before(before) {
			return false, unavailable(ctx, ignoreNotFound(err))
		}
	} else {
		file, err := os.Open(s.dir.path(id.key()))
		if err != nil {
			return false, ignoreMissing(err)
		}
		defer file.Close()
		renewed = func() bool {
			info, err := file.Stat()
			return err != nil || !info.ModTime().Before(before)
		}
	}
	if renewed() {
		return false, nil
	}
	if len(kept) == 0 {
		err = ignoreNotFound(s.bucket.Delete(ctx, id.key()))
	} else {
		err = s.writeChecked(ctx, id.key(), encodePack(kept))
	}
	if renewed() {
		return false, errors.Join(err, s.writeChecked(context.WithoutCancel(ctx), id.key(), encodePack(old)))
	}
	return err == nil, err
}

// deletePacked removes a blob from every pack, whatever its age. It searches the bucket, because the log does not
// list the packs of an earlier log, or those whose announcement has failed.
func (s *Store) deletePacked(ctx context.Context, sum [32]byte) error {
	w := &sweep{keep: func(other [32]byte) bool { return other != sum }, before: endOfTime}
	for obj, err := range s.listPacks(ctx) {
		if err != nil {
			return err
		}
		if id, ok := parsePackKey(obj.Key); ok {
			if err := s.sweepPack(ctx, id, w); err != nil {
				return err
			}
		}
	}
	if w.done.Damaged > 0 {
		return fmt.Errorf("%w: the damaged pack %s may still hold it; restore that file from a backup, or remove it", ErrCorrupt, w.done.FirstDamaged)
	}
	return nil
}
