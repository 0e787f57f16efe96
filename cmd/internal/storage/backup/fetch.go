package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A want is a blob to copy, with the index of the last leaf that uses it, or -1 if leaves only mention it.
type want struct {
	projections.ContentRef
	leaf int64
	// explain asks whether the blob was deleted, if it is absent. The records of the run usually show that, and
	// the orchestrator has to scan its log for it.
	explain bool
}

// wants is a list of blobs without repeats, in the order of their first reference.
type wants struct {
	all []want
	at  map[[32]byte]int
}

func (w *wants) add(refs []projections.ContentRef, index int64) {
	if w.at == nil {
		w.at = map[[32]byte]int{}
	}
	for _, ref := range refs {
		leaf := int64(-1)
		if ref.Use {
			leaf = index
		}
		if i, ok := w.at[ref.Sum]; ok {
			w.all[i].Kind, w.all[i].leaf = max(w.all[i].Kind, ref.Kind), max(w.all[i].leaf, leaf)
			continue
		}
		w.at[ref.Sum], w.all = len(w.all), append(w.all, want{ContentRef: ref, leaf: leaf})
	}
}

// fetchBatch is the number of hashes in one request.
const fetchBatch = 4096

// fetch copies the blobs that the destination lacks, and those that the manifests among them list.
func (r *run) fetch(ctx context.Context, wanted []want) error {
	wanted = slices.DeleteFunc(wanted, func(w want) bool { return !r.needs(w) })
	for len(wanted) > 0 {
		req := &operatorv1.ReadBackupContentRequest{Pieces: true}
		for i := range min(len(wanted), fetchBatch) {
			req.Sha256 = append(req.Sha256, wanted[i].Sum[:])
			req.Explain = req.Explain || wanted[i].explain
		}
		res, err := r.Source.ReadBackupContent(ctx, req)
		if err != nil {
			return err
		}
		if n := len(res.Blobs); n == 0 || n > len(req.Sha256) {
			return fmt.Errorf("%w: %d blobs for %d hashes", errResponse, n, len(req.Sha256))
		}
		for i, b := range res.Blobs {
			if err := r.receive(ctx, wanted[i], b); err != nil {
				return err
			}
		}
		wanted = wanted[len(res.Blobs):]
	}
	return nil
}

// needs reports whether the orchestrator must be asked for a blob.
func (r *run) needs(w want) bool {
	if leaf, erased := r.erased[w.Sum]; erased {
		return w.leaf > leaf // Before that leaf, the orchestrator may still have its bytes although it is deleted.
	}
	_, held := r.recent.Get(w.Sum)
	// A stored manifest does not show that its chunks are stored, because a run can end between them.
	return !held || w.Kind == projections.ManifestContent
}

func (r *run) receive(ctx context.Context, w want, b *operatorv1.BackupBlob) (err error) {
	large := b.Size > 0
	if large && !r.recent.Contains(w.Sum) {
		b, err = r.fetchLarge(ctx, w, b)
	}
	if err != nil {
		return err
	}
	_, missing := r.missing[w.Sum]
	erased := r.isErased(w.Sum)
	switch {
	case b.Deleted:
		r.note(blobErased, w.Sum, min(w.leaf, r.next.Tree.Size-1))
		r.behind = r.behind || !erased
		return nil
	case !b.Found:
		if w.Kind != projections.OptionalContent && !missing {
			r.note(missingChange(w.Kind), w.Sum, w.leaf)
			r.behind = true
		}
		return nil
	}
	blob := events.NewBlob(b.Data)
	if !large && blob.Sum() != w.Sum {
		return fmt.Errorf("%w: the blob %x does not match its hash", errResponse, w.Sum)
	}
	if missing || erased {
		r.note(blobFound, w.Sum, w.leaf)
	}
	if !r.recent.Contains(w.Sum) {
		r.recent.Add(w.Sum, struct{}{})
		if !large {
			err = r.addBlob(ctx, blob)
		}
		if err != nil {
			return err
		}
		if !r.next.Erased { // The replacement of packs is one commit.
			if err := r.commitIfFull(ctx); err != nil {
				return err
			}
		}
	}
	if w.Kind != projections.ManifestContent {
		return nil
	}
	refs, err := projections.ChunksOf(b.Data)
	if err != nil {
		return fmt.Errorf("the list of chunks %x: %w", w.Sum, err)
	}
	var chunks wants
	chunks.add(refs, w.leaf)
	return r.fetch(ctx, chunks.all)
}

// retryMissing asks for the missing blobs again, because they may have been put back or deleted.
func (r *run) retryMissing(ctx context.Context) error {
	var wanted []want
	for sum, kind := range r.missing {
		r.recent.Remove(sum)
		_, known := r.knownGone[sum]
		wanted = append(wanted, want{projections.ContentRef{Sum: sum, Kind: kind}, math.MaxInt64, !known})
	}
	return r.fetch(ctx, wanted)
}

// replacePacks replaces the packs that are damaged or have deleted blobs, and returns the number of those blobs. The
// replacement takes effect with the next commit.
//
// It also replaces the packs of an earlier series. The deletions in the gaps are unknown, and the new series has copied
// the content that remains. Only the blobs that the orchestrator has lost are kept.
func (r *run) replacePacks(ctx context.Context) (removed int64, _ error) {
	if len(r.erased) == 0 && len(r.damage) == 0 && r.previous.Series == r.next.Series {
		return 0, nil
	}
	if err := r.commit(ctx); err != nil { // The run's own packs may have such blobs.
		return 0, err
	}
	c, err := r.archive.readCatalogue(ctx, r.next.Number-1)
	if err != nil {
		return 0, err
	}
	r.next.Erased = true
	for _, m := range c.manifests {
		for _, g := range m.Content {
			if !slices.ContainsFunc(g.Packs, func(p object) bool { return !c.replaced[p.Name] }) {
				continue
			}
			if g.isLarge() {
				deleted, err := r.replaceLarge(ctx, m, g)
				if err != nil {
					return 0, err
				}
				if deleted {
					removed++
				}
				continue
			}
			index, err := r.archive.readIndex(ctx, g)
			if err != nil {
				return 0, err
			}
			for i, pack := range g.Packs {
				kept := slices.DeleteFunc(slices.Clone(index[i]), r.isErased)
				deleted := len(index[i]) - len(kept)
				if m.Series != r.next.Series {
					kept = slices.DeleteFunc(kept, func(sum [32]byte) bool { _, lost := r.missing[sum]; return !lost })
				}
				if c.replaced[pack.Name] || len(kept) == len(index[i]) && r.damage[pack.Name] == nil && m.Series == r.next.Series {
					continue
				}
				removed += int64(deleted)
				r.next.Replaces = append(r.next.Replaces, pack.Name)
				if err := r.repack(ctx, pack, kept); err != nil {
					return 0, err
				}
			}
		}
	}
	return removed, nil
}

func (r *run) isErased(sum [32]byte) bool {
	_, erased := r.erased[sum]
	return erased
}

// fetchAgain copies the blobs of a damaged pack from the orchestrator.
func (r *run) fetchAgain(ctx context.Context, sums [][32]byte) error {
	wanted := make([]want, len(sums))
	for i, sum := range sums {
		r.recent.Remove(sum)
		wanted[i].ContentRef = projections.ContentRef{Sum: sum, Kind: projections.RequiredContent}
	}
	return r.fetch(ctx, wanted)
}

// repack adds the kept blobs of a pack to the next manifest. If the pack is damaged, it copies them from the orchestrator.
func (r *run) repack(ctx context.Context, pack object, kept [][32]byte) error {
	if len(kept) == 0 {
		return nil
	}
	items, err := r.archive.readItems(ctx, pack)
	if errors.Is(err, ErrDamaged) {
		return r.fetchAgain(ctx, kept)
	}
	for _, item := range items { // They are in the order of the index.
		if blob := events.NewBlob(item); err == nil && len(kept) > 0 && blob.Sum() == kept[0] {
			kept = kept[1:]
			err = r.addBlob(ctx, blob)
		}
	}
	return err
}
