package backup

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/logcopy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/transparency"
)

// A catalogue holds consecutive manifests of a destination.
type catalogue struct {
	manifests []*manifest // oldest first
	// later has the manifests that follow a damaged one or were written meanwhile. They only supply content.
	later    []*manifest
	replaced map[string]bool // the packs that any of these manifests replaces
	last     int64           // the highest number that readAll or currentPack has found
}

func (c *catalogue) noteReplaced(m *manifest) {
	for _, name := range m.Replaces {
		c.replaced[name] = true
	}
}

// parallelReads is the number of manifests that are read at once. It hides the latency of an object store.
const parallelReads = 16

// readCatalogue reads the manifests with the numbers up to last. If it fails, the catalogue has those before the one
// that could not be read.
func (a *archive) readCatalogue(ctx context.Context, last int64) (catalogue, error) {
	c := catalogue{replaced: map[string]bool{}}
	for first := int64(1); first <= last; first += parallelReads {
		var read [parallelReads]*manifest
		var errs [parallelReads]error
		var reading sync.WaitGroup
		n := min(parallelReads, last-first+1)
		for i := range n {
			reading.Go(func() { read[i], errs[i] = a.readManifest(ctx, first+i) })
		}
		reading.Wait()
		for i, m := range read[:n] {
			if errs[i] != nil {
				return c, errs[i]
			}
			c.manifests = append(c.manifests, m)
			c.noteReplaced(m)
		}
	}
	return c, nil
}

// readAll reads all manifests, like readCatalogue. It continues after a damaged one, because a later one may have
// replaced the packs of an earlier backup.
func (a *archive) readAll(ctx context.Context) (catalogue, error) {
	numbers, err := a.numbers(ctx)
	if err != nil || len(numbers) == 0 {
		return catalogue{}, err
	}
	last := numbers[len(numbers)-1]
	c, damage := a.readCatalogue(ctx, last)
	if c.last = last; !errors.Is(damage, ErrDamaged) {
		return c, damage
	}
	for _, number := range numbers[min(len(c.manifests), len(numbers)):] {
		if err := a.readLater(ctx, &c, number); err != nil && !errors.Is(err, ErrDamaged) {
			return c, err
		}
	}
	return c, damage
}

func (a *archive) readLater(ctx context.Context, c *catalogue, number int64) error {
	m, err := a.readManifest(ctx, number)
	if err == nil {
		c.later, c.last = append(c.later, m), max(c.last, number)
		c.noteReplaced(m)
	}
	return err
}

// currentPack returns the content of a pack, or nil if the pack was replaced. A concurrent run removes the packs
// that it replaces, so currentPack adds that run's manifests to the result of readAll before it reports damage.
func (a *archive) currentPack(ctx context.Context, c *catalogue, pack object) ([]events.Blob, error) {
	if c.replaced[pack.Name] {
		return nil, nil
	}
	content, damage := a.readPack(ctx, pack)
	if !errors.Is(damage, ErrDamaged) {
		return content, damage
	}
	for !c.replaced[pack.Name] {
		if err := a.readLater(ctx, c, c.last+1); errors.Is(err, ErrDamaged) {
			return nil, damage
		} else if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// backup returns the complete backup with the given number, or the latest one for 0. It returns nil if there is none.
func (c catalogue) backup(number int64) *manifest {
	for _, m := range slices.Backward(c.manifests) {
		if m.Complete != nil && (number == 0 || number == m.Number) {
			return m
		}
	}
	return nil
}

// all yields the manifests in order, including those that are added during the iteration.
func (c *catalogue) all(yield func(*manifest) bool) {
	for _, m := range c.manifests {
		if !yield(m) {
			return
		}
	}
	for i := 0; i < len(c.later) && yield(c.later[i]); i++ {
	}
}

// history returns the manifests that have the events of a backup, in order. The catalogue must begin with the
// first manifest.
func (c catalogue) history(backup *manifest) (all []*manifest, _ error) {
	for _, m := range c.manifests[:backup.Number] {
		if m.Series != backup.Series {
			continue
		}
		for len(all) > 0 && all[len(all)-1].Tree.Size > m.First {
			all = all[:len(all)-1]
		}
		var size int64
		if len(all) > 0 {
			size = all[len(all)-1].Tree.Size
		}
		if m.First != size {
			return nil, damaged(manifestName(m.Number), fmt.Sprintf("it continues after %d events, but its predecessors have %d", m.First, size))
		}
		if m.Tree.Size > m.First {
			all = append(all, m)
		}
	}
	return all, nil
}

// base returns the object with the base of a backup's series, which is zero if that has no gaps.
func (c catalogue) base(backup *manifest) object {
	if backup.Series.Start == 0 {
		return object{}
	}
	return c.manifests[backup.Series.Start-1].Base
}

// records yields the events and gaps of a history after the given number of leaves, as a logcopy.Source does.
func (a *archive) records(ctx context.Context, history []*manifest, after int64) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for _, m := range history {
			if m.Tree.Size <= after {
				continue
			}
			all, err := a.readEvents(ctx, m)
			if err != nil {
				yield(events.Record{}, err)
				return
			}
			for _, r := range all {
				if r.end > after && !yield(r.Record, nil) {
					return
				}
			}
		}
	}
}

// A storedRecord is an event or a gap. It has a position only if it precedes the horizon of its series.
type storedRecord struct {
	events.Record
	end int64 // the index of the leaf that follows it
}

// positionBytes is the size of the position that precedes such a record's leaf.
const positionBytes = 8

// appendRecord appends the encoded record whose first leaf has the given index to a list of events.
func (s series) appendRecord(list []byte, index int64, leaf []byte, pos events.Position) []byte {
	if index >= s.Size {
		return appendItem(list, leaf)
	}
	return appendItem(list, append(binary.BigEndian.AppendUint64(nil, uint64(pos)), leaf...))
}

// parseRecord is the inverse of appendRecord for one item.
func (s series) parseRecord(index int64, item []byte) (_ storedRecord, err error) {
	var pos events.Position
	if index < s.Size && len(item) >= positionBytes {
		pos = events.Position(binary.BigEndian.Uint64(item))
		item = item[positionBytes:]
	}
	r, err := transparency.ParseLeaf(item)
	if err != nil {
		return storedRecord{}, err
	}
	r.Pos = pos
	leaves, err := logcopy.Leaves(&r)
	if err == nil && r.IsGap() && index+leaves > s.Size {
		err = errors.New("it has a gap after the horizon")
	}
	return storedRecord{Record: r, end: index + leaves}, err
}

func (a *archive) readEvents(ctx context.Context, m *manifest) ([]storedRecord, error) {
	items, err := a.readItems(ctx, m.Events)
	if err != nil {
		return nil, err
	}
	all := make([]storedRecord, len(items))
	end := m.First
	for i, item := range items {
		all[i], err = m.Series.parseRecord(end, item)
		if err != nil {
			return nil, damaged(m.Events.Name, err)
		}
		end = all[i].end
	}
	if end != m.Tree.Size {
		return nil, damaged(m.Events.Name, fmt.Sprintf("it has %d events, want %d", end-m.First, m.Tree.Size-m.First))
	}
	return all, nil
}
