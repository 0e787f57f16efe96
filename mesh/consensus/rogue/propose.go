package rogue

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/mesh/consensus"
)

// faultyApplication proposes blocks with a wrong state while Propose is enabled.
type faultyApplication struct {
	consensus.Application
	r *Rogue
}

func (a faultyApplication) Propose(at consensus.Place, txs [][]byte, now time.Time) ([]byte, error) {
	header, err := a.Application.Propose(at, txs, now)
	if err != nil || !a.r.enabled(Propose) {
		return header, err
	}
	h, err := light.ParseHeader("", header)
	if err != nil {
		return nil, err
	}
	h.State[0] ^= 1
	a.r.count(proposals)
	return proto.MarshalOptions{Deterministic: true}.Marshal(h)
}
