package audit

import (
	"bytes"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// placement verifies the choice of a worker.
func (x *evidenceVerifier) verifyPlacement(r *events.Record, job string, slot uint32, f *eventv1.AssignmentDispatched) {
	x.sum.Placements++
	if wrong := placementFault(r.Pos, job, slot, f, x.draws.keyOf(r, f.GetOpening())); wrong != "" {
		x.found.add(r, Placement, "%s", wrong)
	}
}

// misplaced says why a worker is not the one that the seed picks of the short list, or why the seed was not drawn from a
// head of the log that lies before the choice. It answers "" for a choice that stands. A seed that a key made is taken as
// it is until the key is shown.
func placementFault(pos events.Position, job string, slot uint32, f *eventv1.AssignmentDispatched, key *allowance.Key) string {
	if f.GetHead() >= uint64(pos) {
		return fmt.Sprintf("the seed names position %d, which was not there yet", f.GetHead())
	}
	draw := dispatch.Seed
	if key != nil {
		draw = key.Seed
	}
	seed, ok := findSeed(f, job, slot, draw)
	switch {
	case f.GetOpening() > 0 && key == nil && len(f.GetSeed()) == len(seed):
		seed = [16]byte(f.GetSeed())
	case !ok:
		return fmt.Sprintf("the seed %x is not that of position %d, job, slot and attempt", f.GetSeed(), f.GetHead())
	}
	list := f.GetCandidates()
	if len(list) == 0 {
		return "a seed and nobody to pick from"
	}
	if picked := list[dispatch.Pick(seed, len(list))]; len(picked) == 0 || !bytes.HasPrefix(f.GetWorker(), picked) {
		return fmt.Sprintf("the seed picks %x of the short list, the slot went to %x", picked, f.GetWorker())
	}
	return ""
}

// drawn finds the seed among those that the dispatcher can have drawn. Its count of placements is not the attempt: it starts
// anew with the dispatcher, and goes on when the log refuses one.
func findSeed(
	f *eventv1.AssignmentDispatched, job string, slot uint32, draw func(uint64, string, uint32, uint32) [16]byte,
) ([16]byte, bool) {
	for placed := range uint32(dispatch.MaxPlaced) {
		if seed := draw(f.GetHead(), job, slot, placed); bytes.Equal(seed[:], f.GetSeed()) {
			return seed, true
		}
	}
	return [16]byte{}, false
}
