package consensus

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	bft "github.com/hyperledger-labs/SmartBFT/pkg/types"
	"github.com/hyperledger-labs/SmartBFT/smartbftprotos"
	"google.golang.org/protobuf/proto"
)

// TestViewHasOneProposalPerHeight checks that a leader repeats its proposal, and that a follower
// refuses another one until the view changes.
func TestViewHasOneProposalPerHeight(t *testing.T) {
	t.Parallel()
	nodes := newNetwork(t, 4, nil).startAll()
	propose := func(node int, view uint64, tx int) bft.Proposal {
		metadata := marshal(&smartbftprotos.ViewMetadata{ViewId: view, LatestSequence: 1})
		return nodes[node].engine.running.Load().AssembleProposal(metadata, toyTxs(tx, 1))
	}
	reencoded := propose(1, 0, 2)
	reencoded.Metadata = slices.Repeat(reencoded.Metadata, 2) // It decodes to the same fields.
	for i, c := range []struct {
		proposal bft.Proposal
		want     error
	}{
		{proposal: propose(0, 0, 1)},
		{proposal: propose(0, 0, 2)},
		{proposal: propose(1, 0, 2), want: errProposal},
		{proposal: reencoded, want: errProposal},
		{proposal: propose(1, 1, 2)},
	} {
		if _, err := nodes[2].engine.running.Load().VerifyProposal(c.proposal); !errors.Is(err, c.want) {
			t.Errorf("proposal %d: %v, want %v", i, err, c.want)
		}
	}
}

// TestAcceptedProposalSurvivesRestart checks that a follower which has prepared a block still refuses
// another one after its process has restarted.
func TestAcceptedProposalSurvivesRestart(t *testing.T) {
	t.Parallel()
	net := newNetwork(t, 4, longHeartbeat)
	nodes := net.startAll()
	follower := without(nodes, net.leader())[0]
	metadata := marshal(&smartbftprotos.ViewMetadata{LatestSequence: 1})
	other := without(nodes, net.leader())[1].engine.running.Load().AssembleProposal(metadata, toyTxs(2, 1))
	var prepared atomic.Bool
	net.x.Alter(func(from, _ Key, frame []byte) [][]byte {
		m := new(message)
		if frame[0] != frameConsensus || proto.Unmarshal(frame[1:], m) != nil || m.GetPrePrepare() != nil {
			return [][]byte{frame}
		}
		if m.GetPrepare() != nil && from == testID(follower.index) {
			prepared.Store(true)
		}
		return nil // The block does not become final, and the view does not change.
	})
	net.submit(nodes, toyTx(1))
	net.await("the follower's prepare", prepared.Load)
	net.close()
	back := net.start(follower.index)
	net.awaitRole(back, Validator)
	if _, err := back.engine.running.Load().VerifyProposal(other); !errors.Is(err, errProposal) {
		t.Errorf("another proposal: %v, want %v", err, errProposal)
	}
}
