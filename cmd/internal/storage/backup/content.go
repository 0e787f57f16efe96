package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/logcopy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/projections"
)

// loadContent restores the packs of the backup, and then what it needs from later ones.
func (r *restorer) loadContent(ctx context.Context, loader *logcopy.Loader, store *blobs.Store, source logcopy.Source) error {
	load := func(content []events.Blob) error {
		if len(content) == 0 {
			return nil
		}
		return loader.PutContent(ctx, store, content)
	}
	loadLarge := func(g group) error { return r.loadLarge(ctx, loader, store, g) }
	var packs []object
	large := map[object]group{} // by the first pack, which stands for all
	for _, m := range r.catalogue.manifests[:r.backup.Number] {
		for _, g := range m.Content {
			if g.isLarge() {
				large[g.Packs[0]] = g
				g.Packs = g.Packs[:1]
			}
			packs = append(packs, g.Packs...)
		}
	}
	loadPack := func(pack object) error {
		if g, ok := large[pack]; ok {
			return loadLarge(g)
		}
		content, err := r.readPack(ctx, pack)
		if err != nil {
			return err
		}
		return load(content)
	}
	done := 1 + slices.IndexFunc(packs, func(p object) bool { return p.Name == r.progress.Pack })
	for i := done; i < len(packs); i++ {
		r.Copy.Progress(logcopy.CopyingContent, int64(i), int64(len(packs)))
		err := loadPack(packs[i])
		if err == nil && r.result.SkippedPacks == 0 {
			r.progress.Pack = packs[i].Name
			err = r.progress.save(r.Copy.Dir)
		}
		if err != nil {
			return err
		}
	}
	// Later packs may have replaced the backup's own. Their other content belongs to jobs that the restored log
	// lacks, so no deletion could remove it.
	if len(r.catalogue.manifests)+len(r.catalogue.later) == int(r.backup.Number) {
		return nil
	}
	used, err := r.references(ctx, source)
	if err != nil {
		return err
	}
	return r.findBlobs(ctx, r.backup.Number+1, func(sum [32]byte) bool { _, ok := used[sum]; return ok }, load, loadLarge)
}

// readPack returns the content of a pack, or nil if the pack was replaced or is skipped.
func (r *restorer) readPack(ctx context.Context, pack object) ([]events.Blob, error) {
	if r.skipped[pack.Name] {
		return nil, nil
	}
	content, err := r.archive.currentPack(ctx, &r.catalogue, pack)
	switch {
	case !errors.Is(err, ErrDamaged):
		return content, err
	case !r.SkipDamaged:
		return nil, fmt.Errorf("%w. Put that file back, or add --skip-damaged to continue without its content", err)
	}
	r.skipped[pack.Name] = true
	r.result.SkippedPacks++
	return nil, nil
}

// references returns the blobs that the backup's events and their lists of chunks refer to.
func (r *restorer) references(ctx context.Context, source logcopy.Source) (map[[32]byte]projections.ContentKind, error) {
	used := map[[32]byte]projections.ContentKind{}
	add := func(refs []projections.ContentRef, err error) error {
		for _, ref := range refs {
			used[ref.Sum] = max(used[ref.Sum], ref.Kind)
		}
		return err
	}
	for record, err := range source(0) {
		if err != nil {
			return nil, r.explainDamage(err)
		}
		if record.IsGap() {
			continue
		}
		if err := add(projections.ContentOf(record)); err != nil {
			return nil, fmt.Errorf("revision %d of %s: %w", record.Rev, record.Stream, err)
		}
	}
	isList := func(sum [32]byte) bool { return used[sum] == projections.ManifestContent }
	return used, r.findBlobs(ctx, 1, isList, func(lists []events.Blob) error {
		for _, list := range lists {
			if err := add(projections.ChunksOf(list.Data())); err != nil {
				return fmt.Errorf("the list of chunks %x: %w", list.Sum(), err)
			}
		}
		return nil
	}, func(group) error { return nil }) // No list is large.
}

// findBlobs passes the wanted blobs of each pack to found, beginning with the manifest that has the number first. It passes
// the group of a large one to foundLarge.
func (r *restorer) findBlobs(
	ctx context.Context, first int64, wanted func([32]byte) bool, found func([]events.Blob) error, foundLarge func(group) error,
) error {
	for m := range r.catalogue.all {
		if m.Number < first {
			continue
		}
		for _, g := range m.Content {
			if g.isLarge() && wanted(g.Large.ref().Sum) {
				if err := foundLarge(g); err != nil {
					return err
				}
			}
			if g.isLarge() {
				continue
			}
			index, err := r.archive.readIndex(ctx, g)
			if err != nil && !errors.Is(err, ErrDamaged) { // An index only saves reading the packs.
				return err
			}
			for i, pack := range g.Packs {
				if index != nil && !slices.ContainsFunc(index[i], wanted) {
					continue
				}
				content, err := r.readPack(ctx, pack)
				if err == nil {
					err = found(slices.DeleteFunc(content, func(b events.Blob) bool { return !wanted(b.Sum()) }))
				}
				if err != nil {
					return err
				}
			}
		}
	}
	return nil
}
