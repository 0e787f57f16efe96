package audit

import (
	"bytes"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// verifyPlacement verifies the dispatcher's choice of a worker.
func (x *evidenceVerifier) verifyPlacement(r *events.Record, job string, slot uint32, f *eventv1.AssignmentDispatched) {
	if f.GetResumes() > 0 {
		return // The replay has shown that it repeats an earlier placement, which another node may have made.
	}
	x.sum.Placements++
	if wrong := placementFault(job, slot, f, x.draws.keyOf(r, f.GetOpening())); wrong != "" {
		x.found.add(r, Placement, "%s", wrong)
	}
}

// placementFault describes why a placement is invalid, or returns "". A placement is valid if its
// seed derives from the recorded log position and selects the recorded worker from the candidates. A
// seed that derives from a secret key is accepted as recorded until that key is revealed.
//
// The recorded position cannot be compared with that of the record, which differs in a copy of the
// log and is not covered by the Merkle tree.
func placementFault(job string, slot uint32, f *eventv1.AssignmentDispatched, key *allowance.Key) string {
	draw := dispatch.Seed
	if key != nil {
		draw = key.Seed
	}
	seed, ok := findSeed(f, job, slot, draw)
	switch {
	case f.GetOpening() > 0 && key == nil && len(f.GetSeed()) == len(seed):
		seed = [16]byte(f.GetSeed())
	case !ok:
		return fmt.Sprintf("seed %x does not derive from position %d and this job, slot and attempt", f.GetSeed(), f.GetHead())
	}
	list := f.GetCandidates()
	if len(list) == 0 {
		return "the placement has no candidates"
	}
	if picked := list[dispatch.Pick(seed, len(list))]; len(picked) == 0 || !bytes.HasPrefix(f.GetWorker(), picked) {
		return fmt.Sprintf("the seed selects candidate %x, but the slot was assigned to %x", picked, f.GetWorker())
	}
	return ""
}

// findSeed searches for the recorded seed among those that the dispatcher could have derived. The
// dispatcher's placement counter is not the attempt number: it restarts with the dispatcher, and it
// advances even when the log rejects a placement.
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
