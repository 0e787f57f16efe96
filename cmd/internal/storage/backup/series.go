package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// errOvertaken means that a series cannot be continued.
var errOvertaken = errors.New("the orchestrator has dropped events that the destination lacks")

// A continuation says what an attempt builds on.
type continuation int

const (
	continueSeries continuation = iota
	newSeries
)

// maxNewSeries is the number of series that one run may begin. A drop can overtake each of them.
const maxNewSeries = 3

// fetchBase returns the orchestrator's base, and its records. They are nil if nothing was dropped.
func (r *run) fetchBase(ctx context.Context) (_ *eventv1.HistoryBase, records [][]byte, _ error) {
	for size := 0; ; {
		page, err := r.Source.ReadBackupRecords(ctx, &operatorv1.ReadBackupRecordsRequest{BaseFrom: new(uint64(len(records)))})
		if err != nil {
			return nil, nil, err
		}
		if len(page.Base) == 0 {
			break
		}
		records = append(records, page.Base...)
		size += len(listOf(page.Base))
		if size > maxObjectBytes {
			return nil, nil, fmt.Errorf("%w: the base of the history exceeds %d bytes", errResponse, maxObjectBytes)
		}
	}
	base, _, err := logread.DecodeBase(records)
	if err != nil { // A drop has probably replaced the base between two pages.
		return nil, nil, fmt.Errorf("%w (%v)", errOvertaken, err)
	}
	return base, records, nil
}

// beginSeries commits the first manifest of a series, which has the log's base and no events.
func (r *run) beginSeries(ctx context.Context) error {
	base, records, err := r.fetchBase(ctx)
	switch {
	case err != nil:
		return err
	case base == nil:
		return fmt.Errorf("%w: the log has gaps, but no base", errResponse)
	case r.Guard && base.Backup == r.archive.name:
		return refuse("the log has dropped events because %s had them, but they are not there now. Mount the right volume, or put its "+
			"files back. If they are lost, run `shardy backup` once for this destination, or use another one", r.archive.name)
	}
	next := &manifest{Number: r.next.Number, Replaces: r.next.Replaces, Drops: base.Number}
	next.Series = series{Start: next.Number, Drop: base.Number, Size: int64(base.Size), Dropped: int64(base.Dropped)}
	r.next = next
	r.pending = nil
	r.absences = newAbsences()
	if err := r.expectEarlier(ctx); err != nil {
		return err
	}
	next.Base, err = r.archive.writeItems(ctx, dataPrefix(next.Number), "base", listOf(records))
	if err != nil {
		return err
	}
	return r.commit(ctx)
}

// resumeSeries checks that an interrupted run's records before the horizon can be continued. They have the positions of
// one log, so it must still have the same base.
func (r *run) resumeSeries(ctx context.Context, c catalogue) error {
	if r.next.Tree.Size < r.next.Series.Size {
		_, records, err := r.fetchBase(ctx)
		if err != nil {
			return err
		}
		if digest(compressor().EncodeAll(listOf(records), nil)) != c.base(r.next).SHA256 {
			return errOvertaken
		}
	}
	return r.expectEarlier(ctx)
}

// expectEarlier sets r.earlier. A new series replaces the content of the previous one, so it must be shown to continue the
// same history. If the bookmarked events were dropped, the previous backup's tree shows that; see contradicts.
func (r *run) expectEarlier(ctx context.Context) error {
	if r.previous.Complete == nil || r.previous.Series == r.next.Series {
		return nil
	}
	page, err := r.Source.ReadBackupRecords(ctx, r.previous.Series.recordsAfter(r.previous.Last))
	if err != nil || !page.Diverged || page.Dropped {
		return err
	}
	if r.previous.Tree.Size > r.next.Tree.Size { // Otherwise an interrupted run has compared it or the bookmarks.
		r.earlier = r.previous.Tree
	}
	return nil
}

// contradicts reports whether a growing tree ends with one of the complete subtrees of an earlier one, and differs from
// it up to there.
//
// A dropped subtree may extend across the end of the earlier tree, whose last leaves, fewer than 256, then cannot be
// compared. But it begins where one of those subtrees ends, so all leaves before it are. A restore cannot hide in it,
// because the fact of a restore is never dropped.
func contradicts(tree, earlier transparency.Frontier) bool {
	smallestSubtree := tree.Size & -tree.Size
	if tree.Size > earlier.Size || earlier.Size-tree.Size >= smallestSubtree {
		return false
	}
	return !slices.Equal(tree.Hashes, earlier.Hashes[:len(tree.Hashes)])
}

// readBase returns the verified records of a base.
func (a *archive) readBase(ctx context.Context, o object) ([][]byte, error) {
	records, err := a.readItems(ctx, o)
	if err != nil {
		return nil, err
	}
	if _, _, err := logread.DecodeBase(records); err != nil {
		return nil, damaged(o.Name, err)
	}
	return records, nil
}
