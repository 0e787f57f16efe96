package holdings

import (
	"context"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/events/saved"
)

// ErrNoSpace means that the index is far behind the log, and that catching up would fill the disk.
var ErrNoSpace = errors.New("the disk has no space for the index that deletions need")

const (
	// bytesPerEvent is a generous estimate of the disk space that building the index takes for each event of the log.
	bytesPerEvent = 64
	// eventsPerSpaceCheck is the number of events between two looks at the disk.
	eventsPerSpaceCheck = 256
	// maxEventsWithoutSpace is the number of events that are indexed however full the disk is, so that the deletion of
	// a few large jobs can always free it.
	maxEventsWithoutSpace = 8192
)

// A spaceLimit keeps the index from filling the disk, which would stop the event log. It is guarded by the table.
type spaceLimit struct {
	left func() int64 // nil if there is no limit
	// unchecked counts the events since left was last positive, or a question was last answered.
	unchecked int
}

// LimitSpace makes questions fail with ErrNoSpace if they must index many events while left returns 0. It must be called
// before the first question.
func (x *Index) LimitSpace(left func() (bytes int64)) { x.space.left = left }

// Prepare catches up with a log of some number of events, if that fits into the free bytes now but soon will not.
func (x *Index) Prepare(ctx context.Context, events uint64, free int64) error {
	whole := float64(events) * bytesPerEvent
	if float64(free) >= 2*whole || free <= 0 {
		return nil
	}
	head, err := x.log.Head(ctx)
	if err != nil || head == 0 {
		return err
	}
	return x.table.Update(ctx, func(tx *saved.Tx) error {
		needed := whole * (1 - float64(tx.Position)/float64(head)) // Positions grow about evenly.
		if needed > float64(free) || 2*needed < float64(free) {
			return nil
		}
		return x.catchUpForQuestion(ctx, tx, head)
	})
}

// admit is called before an event is indexed.
func (l *spaceLimit) admit() error {
	if l.left == nil {
		return nil
	}
	if l.unchecked >= eventsPerSpaceCheck && l.left() > 0 {
		l.unchecked = 0
	}
	if l.unchecked >= maxEventsWithoutSpace {
		return fmt.Errorf("%w; enlarge the disk, or stop the orchestrator and move the directory holdings to another one", ErrNoSpace)
	}
	l.unchecked++
	return nil
}
