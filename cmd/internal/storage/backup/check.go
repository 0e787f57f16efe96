package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/blobs"
)

// A checkMark records how far the runs have checked a destination's objects. With the zero value, a run reads all.
type checkMark struct {
	// Before is a time by the destination's clock. Every object that was last modified before it has been read since.
	Before time.Time `json:"before"`
	// Next is the name at which the next run continues to read unchanged objects.
	Next string `json:"next"`
}

// A listing has the attributes of a destination's files, by their names.
type listing map[string]blobs.Entry

func (a *archive) listAll(ctx context.Context) (listing, error) {
	all := listing{}
	for _, dir := range []string{manifestDir, dataDir, chainDir} {
		for entry, err := range a.Entries(ctx, dir) {
			if err != nil {
				return nil, err
			}
			all[entry.Name] = entry
		}
	}
	return all, nil
}

// hasDataFrom reports whether an object was written for the manifest with the given number, or for a later one.
func (l listing) hasDataFrom(number int64) bool {
	for name := range l {
		first := dataPrefix(number)
		if strings.HasPrefix(name, chainDir) {
			first = chainPrefix(number)
		}
		if name > first && inDataDir.MatchString(name) {
			return true
		}
	}
	return false
}

// minReadCost is the number of bytes as which a smaller object counts, because each read is also a request.
const minReadCost = 256 << 10

// planCheck selects the objects that a run reads, and returns the next value of checkMark.Next. Reading all of them
// would make each run as slow as a restore. It therefore selects those that are absent or have changed by the listing,
// and about budget bytes of the others in rotation, to find the damage that no listing shows.
func planCheck(needed []object, found listing, mark checkMark, budget int64) (read []object, next string) {
	needed = slices.SortedFunc(slices.Values(needed), func(a, b object) int { return cmp.Compare(a.Name, b.Name) })
	start := max(0, slices.IndexFunc(needed, func(o object) bool { return o.Name >= mark.Next }))
	for _, o := range slices.Concat(needed[start:], needed[:start]) {
		entry, exists := found[o.Name]
		switch {
		case !exists || entry.Size != o.Size || !entry.Modified.Before(mark.Before):
			read = append(read, o)
		case budget > 0:
			read = append(read, o)
			budget -= max(o.Size, minReadCost)
		case next == "":
			next = o.Name
		}
	}
	return read, next
}

// eventObjects returns the objects that have the events of a history, and its base.
func (c catalogue) eventObjects(history []*manifest) (all []object) {
	for _, m := range history {
		all = append(all, m.Events)
	}
	if len(history) > 0 && history[0].Series.Start > 0 {
		all = append(all, c.base(history[0]))
	}
	return all
}

// needed returns the objects that Verify reads for a backup with the given history.
func (c catalogue) needed(history []*manifest) []object {
	all := c.eventObjects(history)
	for _, m := range c.manifests {
		for _, o := range m.objects() {
			if o != m.Events && o != m.Base && !c.replaced[o.Name] && !strings.HasPrefix(o.Name, chainDir) {
				all = append(all, o)
			}
		}
	}
	for _, o := range c.chain().Objects {
		all = append(all, o.object)
	}
	return all
}

// check finds the damaged objects among those that the run builds on, and adds them to r.damage.
func (r *run) check(ctx context.Context, needed []object, found listing) error {
	var mark checkMark
	if r.previous.Complete != nil && !r.ReadAll {
		mark = r.previous.Complete.Checked
	}
	read, next := planCheck(needed, found, mark, r.writer.limits.checkBytes)
	r.checked = checkMark{Before: found[manifestName(r.previous.Number)].Modified, Next: next}
	r.damage = map[string]error{}
	for i, o := range read {
		if r.Checking != nil {
			r.Checking(i, len(read))
		}
		_, err := r.archive.readObject(ctx, o)
		if errors.Is(err, ErrDamaged) {
			r.damage[o.Name] = err
		} else if err != nil {
			return err
		}
	}
	return nil
}

// beyondRepair adds the remedy to an error that describes damage.
func beyondRepair(err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	return fmt.Errorf("%w. It cannot be repaired, so no backup was made. Put that file back, or use a new "+
		"destination, and make sure that nothing expires or changes its files", err)
}
