package deployment

import (
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrHorizon is the refusal of MoveHorizon.
var ErrHorizon = errors.New("a move of the horizon must drop some of the events before it")

// decideHorizon records a move of the horizon with the time of its command. The decision needs no state, because the
// earlier facts of its stream are dropped too.
func decideHorizon(cmd *eventv1.Command) (actors.Decision, error) {
	move := cmd.GetMoveHorizon().GetMove()
	if move.GetDropped() == 0 || move.Dropped > move.Size {
		return actors.Decision{}, ErrHorizon
	}
	moved := proto.CloneOf(move)
	moved.AtUs = cmd.AtUs
	return actors.Decision{Facts: []events.Fact{moved}}, nil
}
