package backup

import (
	"cmp"
	"context"
	"maps"
	"slices"

	lru "github.com/hashicorp/golang-lru/v2/simplelru"
)

// resume reads the manifests, and begins the next one. It returns them, and the history that the run continues.
func (r *run) resume(ctx context.Context, how continuation) (c catalogue, history []*manifest, _ error) {
	last, err := r.archive.lastNumber(ctx)
	if err != nil {
		return c, nil, err
	}
	c, err = r.archive.readCatalogue(ctx, last)
	if err != nil {
		return c, nil, err
	}
	if last > 0 { // The previous run may have ended before it had done this.
		if err := r.archive.tidy(ctx, c.manifests[last-1]); err != nil {
			return c, nil, err
		}
	}
	r.previous = cmp.Or(c.backup(0), new(manifest))
	r.chain = c.chain()
	unfinished := c.manifests[r.previous.Number:]
	for _, m := range unfinished {
		r.written += m.bytes()
	}
	if err := r.continueAfter(ctx, unfinished, last+1, how); err != nil {
		return c, nil, err
	}
	c.noteReplaced(r.next)
	if how == newSeries {
		return c, nil, nil
	}
	history, err = catalogue{manifests: append(c.manifests, r.next)}.history(r.next)
	return c, history, err
}

// prepare makes sure that the run can build on the destination.
func (r *run) prepare(ctx context.Context, c catalogue, history []*manifest, how continuation) error {
	found, err := r.archive.listAll(ctx)
	if err != nil {
		return err
	}
	if found.hasDataFrom(r.next.Number + 1) { // Such objects are written only after that manifest.
		return damaged(manifestName(r.next.Number), "it is missing")
	}
	if found.hasDataFrom(r.next.Number) && how == continueSeries { // A new series begins with a commit anyway.
		if err := r.removeLeftovers(ctx); err != nil {
			return err
		}
	}
	if err := r.check(ctx, c.needed(history), found); err != nil {
		return err
	}
	if err := r.repair(ctx, c, history); err != nil {
		return err
	}
	if how == newSeries {
		err = r.beginSeries(ctx)
	} else {
		err = r.resumeSeries(ctx, c)
	}
	if err != nil {
		return err
	}
	return r.loadRecent(ctx, c)
}

// removeLeftovers frees the space of the objects that another run has not committed. That run may still be alive, so
// this one takes its number with an empty manifest, after which the objects are removed like any that are not listed.
func (r *run) removeLeftovers(ctx context.Context) error {
	if _, _, err := r.readPage(ctx, r.next.Last, r.next.Tree.Size); err != nil { // A diverged history must not change the destination.
		return err
	}
	return r.commit(ctx)
}

// continueAfter continues after the manifests of interrupted runs. If the orchestrator lacks their events, as
// after a restore of the previous backup, it continues after that backup, and discards their content,
// which no deletion would ever reach. So does a new series.
func (r *run) continueAfter(ctx context.Context, unfinished []*manifest, number int64, how continuation) error {
	for i := len(unfinished) - 1; i > 0; i-- { // An earlier run may have done the same.
		if unfinished[i].First < unfinished[i-1].Tree.Size || unfinished[i].Series != unfinished[i-1].Series {
			unfinished = unfinished[i:]
			break
		}
	}
	var void []string
	if n := len(unfinished); n > 0 {
		seen := unfinished[n-1].Pending
		if seen == nil {
			seen = unfinished[n-1].Last
		}
		page, err := r.Source.ReadBackupRecords(ctx, unfinished[n-1].Series.recordsAfter(seen))
		if err != nil {
			return err
		}
		if page.Diverged || how == newSeries {
			for _, m := range unfinished {
				for _, pack := range m.packs() {
					void = append(void, pack.Name)
				}
			}
			unfinished = nil
		}
	}
	r.absences = newAbsences()
	for _, m := range append([]*manifest{r.previous}, unfinished...) {
		items, err := r.archive.readItems(ctx, m.Journal)
		if err != nil {
			return err
		}
		if m.Series.Start == m.Number {
			r.absences = newAbsences()
		}
		if err := r.replay(items); err != nil {
			return damaged(m.Journal.Name, err)
		}
		if m == r.previous {
			r.knownGone = maps.Clone(r.missing)
		}
		r.continueFrom(m, number)
		r.pending = m.Pending
	}
	r.next.Replaces = void
	return nil
}

// loadRecent remembers the blobs that the newest manifests of the series have added.
func (r *run) loadRecent(ctx context.Context, c catalogue) (err error) {
	var sums [][32]byte
	newest := c.manifests[max(0, len(c.manifests)-int(r.writer.limits.recentCommit)):]
	for _, m := range slices.Backward(newest) {
		for _, g := range m.Content {
			if len(sums) >= r.writer.limits.recentBlobs || m.Series != r.next.Series {
				break
			}
			index, err := r.archive.readIndex(ctx, g)
			if err != nil {
				return err
			}
			for i, pack := range g.Packs {
				if !c.replaced[pack.Name] {
					sums = append(sums, index[i]...)
				}
			}
		}
	}
	if r.recent, err = lru.NewLRU[[32]byte, struct{}](r.writer.limits.recentBlobs, nil); err != nil {
		return err
	}
	for _, sum := range slices.Backward(sums) {
		r.recent.Add(sum, struct{}{})
	}
	return nil
}
