package settlement

import (
	"context"
	"fmt"

	"github.com/shardy-network/orchestrator/events"
)

// locate returns the mark with its positions in a log that is a copy of the one that was settled.
// The copy has the same records in the same order, so the same ones precede the mark.
func (m logMark) locate(ctx context.Context, log Log) (logMark, error) {
	// A server may also refuse the position of another log, so any error leads to the search.
	if m.check(ctx, log) == nil {
		return m, nil
	}
	var found []logMark
	var before events.Position
	for r, err := range log.ReadAll(ctx, 0, events.Filter{}) {
		if err != nil {
			return m, fmt.Errorf("settlement: reading the log: %w", err)
		}
		if r.ID == m.id {
			found = append(found, logMark{before: before, last: r.Pos, id: r.ID})
		}
		before = r.Pos
	}
	if len(found) != 1 {
		return m, fmt.Errorf("%w: the log contains the last record that it processed %d times", ErrForeign, len(found))
	}
	return found[0], nil
}
