package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/logcopy"
)

// repair writes the damaged lists of events, indexes and objects of the chain again. It fails if one of the first two
// cannot be reproduced. Damaged packs are left to replacePacks, because some of their content may have been deleted since.
func (r *run) repair(ctx context.Context, c catalogue, history []*manifest) error {
	if len(history) > 0 && r.damage[c.base(history[0]).Name] != nil {
		if err := r.repairBase(ctx, c.base(history[0])); err != nil {
			return err
		}
	}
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
	return r.repairChain(ctx, false)
}

// repairEvents copies the events of a manifest from the orchestrator. They follow the given records.
func (r *run) repairEvents(ctx context.Context, m *manifest, after []bookmark) error {
	var list []byte
	for size := m.First; size < m.Tree.Size; {
		page, records, err := r.readPage(ctx, after, size)
		if errors.Is(err, errOvertaken) {
			return fmt.Errorf("%w, and the orchestrator has dropped the history from which it was copied", r.damage[m.Events.Name])
		}
		if err != nil {
			return err
		}
		if len(records) == 0 {
			break
		}
		for i := 0; i < len(records) && size < m.Tree.Size; i++ {
			leaves, err := logcopy.Leaves(&records[i])
			if err != nil {
				return fmt.Errorf("%w: %w", errResponse, err)
			}
			list = m.Series.appendRecord(list, size, page.Leaves[i], records[i].Pos)
			size += leaves
		}
		after = lastDecision(records)
	}
	return r.rewrite(ctx, m.Events, list)
}

// repairBase copies the base of a series from the orchestrator, which has it until its next drop.
func (r *run) repairBase(ctx context.Context, o object) error {
	_, records, err := r.fetchBase(ctx)
	if err == nil {
		err = r.rewrite(ctx, o, listOf(records))
	}
	if errors.Is(err, ErrDamaged) || errors.Is(err, errOvertaken) {
		return fmt.Errorf("%w, and the orchestrator has dropped more history since it was copied", r.damage[o.Name])
	}
	return err
}

// repairIndex computes the index of a group from its packs.
func (r *run) repairIndex(ctx context.Context, c catalogue, g group) error {
	if g.isLarge() {
		return r.rewrite(ctx, g.Index, largeIndex(g))
	}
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

// chainRepairs is what a run reports about damage to the chain.
type chainRepairs struct {
	repaired int64  // the objects that were written again, or whose blocks a new copy has
	text     string // describes the damage that remains, or is empty
	isNew    bool   // no earlier run has reported that damage
}

// replaced notes that the copy next has taken the place of the damaged copy old. That is a repair only if next has all
// the blocks that the damage has cost: it may begin with a snapshot after some of them, or end before some.
func (c *chainRepairs) replaced(old, next chainPart) {
	d := old.Damage
	firstLost := max(d.Height+1, old.firstBlock())
	switch {
	case firstLost <= old.Height && firstLost < next.firstBlock():
		c.text = fmt.Sprintf("%s; blocks %d to %d are lost, and a new copy has the chain from a snapshot at block %d up to block %d",
			d.Cause, firstLost, min(old.Height, next.firstBlock()-1), next.firstBlock(), next.Height)
		if next.Height < old.Height {
			c.text += fmt.Sprintf(" of %d", old.Height)
		}
		// Earlier runs could still hope for a repair. Later ones check only the new copy, so this is the last report.
		c.isNew = true
	case next.Height < old.Height:
		c.text = describeDamage(d.Cause, next.Height, old.Height)
	default:
		*c = chainRepairs{repaired: c.repaired + int64(len(d.Files))}
	}
}

// repairChain writes the damaged objects of r.chain again, and records in r.chain.Damage those that the orchestrator cannot
// reproduce. They do not fail the run: the orchestrator may have left the ledger for good, and the events and their
// content do not depend on the chain. Unless readAll is set, it relies on the check for the objects that no run has
// found damaged.
func (r *run) repairChain(ctx context.Context, readAll bool) error {
	known := r.chain.Damage
	d, err := r.chain.survey(func(o chainObject) error {
		// No run has recorded the damage that follows an essential object, so all the rest is read once that has returned.
		readAll = readAll || (known.has(o.Name) && o.essential())
		err := r.damage[o.Name]
		if err == nil && (readAll || known.has(o.Name)) {
			_, err = r.archive.readObject(ctx, o.object)
		}
		if !errors.Is(err, ErrDamaged) {
			return err
		}
		r.damage[o.Name] = err
		return r.repairChainObject(ctx, o)
	})
	// Damage that stays must not make every later run look for packs to replace.
	maps.DeleteFunc(r.damage, func(name string, _ error) bool { return strings.HasPrefix(name, chainDir) })
	r.chain.Damage = d
	if d.exists() {
		r.chainRepairs.text = describeDamage(d.Cause, d.Height, r.chain.Height)
		r.chainRepairs.isNew = slices.ContainsFunc(d.Files, func(name string) bool { return !known.has(name) })
	}
	return err
}

// repairChainObject copies an object from the orchestrator. It returns the damage if the orchestrator lacks the items,
// or has other bytes for them, such as another certificate for the same block.
func (r *run) repairChainObject(ctx context.Context, o chainObject) error {
	if !r.hasLedger {
		return r.damage[o.Name]
	}
	items, err := r.readChainObject(ctx, o)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil || len(items) < o.Items {
		return r.damage[o.Name]
	}
	if err := r.rewrite(ctx, o.object, listOf(items[:o.Items])); err != nil {
		return err
	}
	r.chainRepairs.repaired++
	return nil
}

// readChainObject returns the orchestrator's items from the position of an object on.
func (r *run) readChainObject(ctx context.Context, o chainObject) (items [][]byte, _ error) {
	switch o.kind() {
	case genesisKind:
		encoded, err := r.readGenesis(ctx)
		return [][]byte{encoded}, err
	case changesKind:
		return r.readChanges(ctx, o.Index)
	case snapshotKind:
		return r.readSnapshot(ctx, o.Height)
	case chunkKind:
		return r.readChunk(ctx, o.Height, o.Index)
	}
	for len(items) < o.Items {
		page, err := r.readBlocks(ctx, o.Height+1-uint64(o.Items-len(items)))
		if err != nil {
			return nil, err
		}
		items = append(items, page...)
	}
	return items, nil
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
