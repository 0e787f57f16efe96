package blobs

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"slices"
)

// sweep removes the unwanted blobs from the packs that are old enough.
func (s *packStore) sweep(ctx context.Context, w *sweep) error {
	for obj, err := range s.listPacks(ctx) {
		if err != nil {
			return err
		}
		id, isPack := parsePackKey(obj.Key)
		switch {
		case !obj.ModTime.Before(w.before):
		case isPack:
			err = s.sweepPack(ctx, id, w)
		case s.backend.dir != nil && isTemporaryPack(obj.Key):
			err = s.backend.removeLeftover(ctx, obj.Key, w)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *packStore) sweepPack(ctx context.Context, id packID, w *sweep) error {
	f, err := s.readPack(ctx, id, func([]Ref) bool { return true })
	unwanted := sumSet{}
	for _, r := range f.refs {
		if !w.keep(r.Sum) {
			unwanted[r.Sum] = true
		}
	}
	// If it is the hash in the list that is damaged, the content may still be needed.
	misnamed := func(b packedBlob) bool { return unwanted[b.sum] && sha256.Sum256(b.data) != b.sum }
	damaged, counts := false, true
	isEmpty := f.size > 0 && len(f.refs) == 0 // Its removal was interrupted.
	if err == nil && !w.dry && (len(unwanted) > 0 || isEmpty) {
		counts, err = s.editPack(ctx, id, func(now packFile) ([]packedBlob, bool) {
			f, damaged = now, slices.ContainsFunc(now.blobs, misnamed)
			kept := slices.DeleteFunc(now.blobs, func(b packedBlob) bool { return unwanted[b.sum] })
			return kept, !damaged && now.written.Before(w.before)
		})
	}
	if damaged || errors.Is(err, ErrCorrupt) {
		w.done.Damaged++
		w.done.FirstDamaged = cmp.Or(w.done.FirstDamaged, id.key())
		return nil
	}
	if err != nil || !counts {
		return err
	}
	for _, r := range f.refs {
		if unwanted[r.Sum] {
			w.done.Removed++
			w.done.Bytes += int64(r.Size)
		} else {
			w.done.Kept++
		}
	}
	return nil
}
