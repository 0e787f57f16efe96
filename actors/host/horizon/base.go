package horizon

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/openwork"
)

// statesWithoutPositions names the states of a base that are the same in every copy of a log.
var statesWithoutPositions = []string{"usage", "contributions"}

// MapPositions returns the records of a base with other positions, for a copy of its log. The function must keep their
// order.
func MapPositions(records [][]byte, to func(events.Position) events.Position) ([][]byte, error) {
	base, states, err := logread.DecodeBase(records)
	if err != nil || base == nil {
		return nil, err
	}
	for i, s := range states {
		switch {
		case s.Name == openwork.BaseName:
			states[i], err = openwork.MapPositions(s, to)
		case !slices.Contains(statesWithoutPositions, s.Name):
			err = events.ErrUnsupported
		}
		if err != nil {
			return nil, fmt.Errorf("the state %q in the base of the history: %w", s.Name, err)
		}
	}
	base.Position = uint64(to(events.Position(base.Position)))
	return logread.EncodeBase(base, states)
}
