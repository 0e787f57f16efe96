package backup

import (
	"context"
	"slices"
)

// repair writes the damaged lists of events and the damaged indexes again. It fails if an object cannot be
// reproduced. Damaged packs are left to replacePacks, because some of their content may have been deleted since.
func (r *run) repair(ctx context.Context, c catalogue, history []*manifest) error {
	var after []bookmark
	for _, m := range history {
		if r.damage[m.Events.Name] != nil {
			if err := r.repairEvents(ctx, m, after); err != nil {
				return err
			}
		}
		after = m.Last
	}
	for _, m := range c.manifests {
		if err := r.damage[m.Journal.Name]; err != nil {
			return err
		}
		for _, g := range m.Content {
			if r.damage[g.Index.Name] == nil {
				continue
			}
			if err := r.repairIndex(ctx, c, g); err != nil {
				return err
			}
		}
	}
	return nil
}

// repairEvents copies the events of a manifest from the orchestrator. They follow the given records.
func (r *run) repairEvents(ctx context.Context, m *manifest, after []bookmark) error {
	var list []byte
	for left := m.Tree.Size - m.First; left > 0; {
		page, records, err := r.readPage(ctx, after)
		if err != nil {
			return err
		}
		if len(records) == 0 {
			break
		}
		for _, leaf := range page.Leaves[:min(left, int64(len(page.Leaves)))] {
			list = appendItem(list, leaf)
			left--
		}
		after = lastDecision(records)
	}
	return r.rewrite(ctx, m.Events, list)
}

// repairIndex computes the index of a group from its packs.
func (r *run) repairIndex(ctx context.Context, c catalogue, g group) error {
	if slices.ContainsFunc(g.Packs, func(p object) bool { return c.replaced[p.Name] || r.damage[p.Name] != nil }) {
		return r.damage[g.Index.Name]
	}
	var list []byte
	for _, pack := range g.Packs {
		content, err := r.archive.readPack(ctx, pack)
		if err != nil {
			return err
		}
		var sums []byte
		for _, b := range content {
			sum := b.Sum()
			sums = append(sums, sum[:]...)
		}
		list = appendItem(list, sums)
	}
	return r.rewrite(ctx, g.Index, list)
}

// rewrite replaces a damaged object if the list yields exactly its original bytes, which another version of the
// compressor may not do. The write is thus safe beside other runs, and also repairs the earlier backups.
func (r *run) rewrite(ctx context.Context, o object, list []byte) error {
	data := compressor().EncodeAll(list, nil)
	if digest(data) != o.SHA256 {
		return r.damage[o.Name]
	}
	return r.archive.Write(ctx, o.Name, data)
}
