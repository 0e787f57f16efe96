package consensus

import (
	"errors"
	"fmt"
	"io"

	cmt "github.com/cometbft/cometbft/consensus"
	cmttypes "github.com/cometbft/cometbft/consensus/types"
	"github.com/cometbft/cometbft/libs/bits"
	typespb "github.com/cometbft/cometbft/proto/tendermint/types"
	"github.com/cometbft/cometbft/types"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// gate decides which messages of the peers reach CometBFT. CometBFT writes every proposal, part and
// vote to its WAL before it examines them, and panics on some, such as a precommit from before its
// first height. A faulty peer could thus fill the disk, or stop a validator again at every replay.
//
// The gate admits such a message only if it is authentic, new, and for a round that this validator
// has reached. Peers send the others again when it reaches their round. Rounds advance only with a
// quorum, so a peer can enlarge the WAL and the gate's own tables only by a constant per round.
type gate struct {
	chain  roundChain
	report func(*ledgerv1.RoundVotePair)

	steps    map[voteStep]*stepVotes
	accused  map[Key]bool
	proposal *types.Proposal // the last one that was admitted
	block    assembly
}

// voteStep identifies the prevotes or the precommits of a round.
type voteStep struct {
	round int32
	kind  typespb.SignedMsgType
}

// stepVotes records what was admitted in one step. Blocks are identified by BlockID.Key.
type stepVotes struct {
	first   map[int32]*types.Vote // by validator index
	claims  map[Key]string        // the block for which each peer claims a majority
	claimed map[string]map[int32]bool
}

// assembly collects the parts of the block that CometBFT expects. They are admitted together, once
// the block is known to be well-formed.
type assembly struct {
	parts    *types.PartSet
	complete bool
	valid    bool
	// The parts were last admitted in round, while CometBFT collected them in target.
	admitted bool
	round    int32
	target   *types.PartSet
}

func newGate(chain roundChain, report func(*ledgerv1.RoundVotePair)) *gate {
	return &gate{chain: chain, report: report, steps: map[voteStep]*stepVotes{}, accused: map[Key]bool{}}
}

// admit returns the messages to pass to CometBFT, whose state is rs, after a peer has sent m. It
// returns an error if no honest peer sends m.
func (g *gate) admit(from Key, m cmt.Message, rs *cmttypes.RoundState) (_ []cmt.Message, err error) {
	defer recoverAs(&err)
	// reached reports whether a message concerns a round that CometBFT has entered and not decided.
	reached := func(height int64, round int32) bool {
		return height == g.chain.height && height == rs.Height && round >= 0 && round <= rs.Round
	}
	ok := false
	switch m := m.(type) {
	case *cmt.NewRoundStepMessage, *cmt.HasVoteMessage, *cmt.NewValidBlockMessage:
		ok = true // These only replace what the reactor knows about the peer.
	case *cmt.ProposalPOLMessage:
		ok, err = g.checkBits(m.ProposalPOL)
	case *cmt.VoteSetBitsMessage:
		ok, err = g.checkBits(m.Votes)
	case *cmt.VoteSetMaj23Message:
		if reached(m.Height, m.Round) {
			ok, err = g.admitClaim(from, m)
		}
	case *cmt.VoteMessage:
		if reached(m.Vote.Height, m.Vote.Round) {
			ok, err = g.admitVote(m.Vote)
		}
	case *cmt.ProposalMessage:
		if reached(m.Proposal.Height, m.Proposal.Round) {
			ok, err = g.admitProposal(m.Proposal, rs)
		}
	case *cmt.BlockPartMessage:
		if reached(m.Height, m.Round) {
			return g.admitPart(m.Part, rs), nil
		}
	}
	if !ok {
		return nil, err
	}
	return []cmt.Message{m}, nil
}

// checkBits checks that a bit array has one bit for each validator, or none.
func (g *gate) checkBits(b *bits.BitArray) (bool, error) {
	if n := b.Size(); n != 0 && n != g.chain.validators.Size() {
		return false, fmt.Errorf("%d bits for %d validators", n, g.chain.validators.Size())
	}
	return true, nil
}

func (g *gate) step(round int32, kind typespb.SignedMsgType) *stepVotes {
	at := voteStep{round: round, kind: kind}
	if g.steps[at] == nil {
		g.steps[at] = &stepVotes{first: map[int32]*types.Vote{}, claims: map[Key]string{}, claimed: map[string]map[int32]bool{}}
	}
	return g.steps[at]
}

// admitClaim records a peer's claim that a block has a majority. CometBFT then counts votes for
// that block even from validators that have also voted for another.
func (g *gate) admitClaim(from Key, m *cmt.VoteSetMaj23Message) (bool, error) {
	s, block := g.step(m.Round, m.Type), m.BlockID.Key()
	if earlier, ok := s.claims[from]; ok && earlier != block {
		return false, errors.New("two majorities claimed in one step")
	}
	s.claims[from] = block
	if s.claimed[block] == nil {
		s.claimed[block] = map[int32]bool{}
	}
	return true, nil
}

// admitVote admits a validator's first vote in a step, and one for each block with a claim. It
// reports a validator whose votes conflict.
func (g *gate) admitVote(v *types.Vote) (bool, error) {
	_, signer := g.chain.validators.GetByIndex(v.ValidatorIndex)
	// The signature covers neither the address nor the extension. CometBFT would refuse a vote in
	// which a peer had changed them, and the genuine vote would then count as a duplicate.
	if signer == nil || string(signer.Address) != string(v.ValidatorAddress) || len(v.Extension)+len(v.ExtensionSignature) > 0 || !v.Timestamp.Equal(epoch) {
		return false, errors.New("invalid vote")
	}
	s := g.step(v.Round, v.Type)
	first := s.first[v.ValidatorIndex]
	voters, claimed := s.claimed[v.BlockID.Key()]
	key := Key(signer.PubKey.Bytes())
	useful := first == nil || claimed && !voters[v.ValidatorIndex]
	incriminating := first != nil && !first.BlockID.Equals(v.BlockID) && !g.accused[key]
	if !useful && !incriminating {
		return false, nil
	}
	// The ledger's rule for signatures is stricter than CometBFT's, and evidence must satisfy it.
	if !seal.Verify(key[:], types.VoteSignBytes(g.chain.id, v.ToProto()), v.Signature) {
		return false, errors.New("invalid signature of a vote")
	}
	if incriminating {
		g.accused[key] = true
		g.report(&ledgerv1.RoundVotePair{
			Validator: key[:], Height: uint64(v.Height), Parent: g.chain.parent[:], Round: uint32(v.Round),
			Precommit: v.Type == typespb.PrecommitType, First: roundVoteOf(first), Second: roundVoteOf(v),
		})
	}
	if first == nil {
		s.first[v.ValidatorIndex] = v
	}
	if claimed {
		voters[v.ValidatorIndex] = true
	}
	return useful, nil
}

// recall restores the gate's knowledge of a vote that an earlier run has admitted. It reports whether
// the vote conflicts with an earlier one, and must therefore have been admitted after a claim.
func (g *gate) recall(v *types.Vote) (claimed bool) {
	s, block := g.step(v.Round, v.Type), v.BlockID.Key()
	first := s.first[v.ValidatorIndex]
	if first == nil {
		s.first[v.ValidatorIndex] = v
	}
	if first == nil || first.BlockID.Equals(v.BlockID) {
		return false
	}
	if s.claimed[block] == nil {
		s.claimed[block] = map[int32]bool{}
	}
	s.claimed[block][v.ValidatorIndex] = true
	return true
}

func roundVoteOf(v *types.Vote) *ledgerv1.RoundVote {
	parts := v.BlockID.PartSetHeader
	return &ledgerv1.RoundVote{Proposal: v.BlockID.Hash, Parts: parts.Total, PartsRoot: parts.Hash, Signature: v.Signature}
}

// admitProposal admits the first proposal of the current round.
func (g *gate) admitProposal(p *types.Proposal, rs *cmttypes.RoundState) (bool, error) {
	if p.Round != rs.Round || rs.Proposal != nil || g.proposal != nil && g.proposal.Round == p.Round {
		return false, nil
	}
	if err := p.ValidateBlockSize(maxCometBlock); err != nil {
		return false, err
	}
	leader := rs.Validators.GetProposer().PubKey.Bytes()
	if p.POLRound >= p.Round || !seal.Verify(leader, types.ProposalSignBytes(g.chain.id, p.ToProto()), p.Signature) {
		return false, errors.New("invalid proposal")
	}
	g.proposal = p
	return true, nil
}

// admitPart adds a part to the block that CometBFT expects. If the block is then complete, it
// returns all parts. A part of another block is no violation, because the peer may lag.
func (g *gate) admitPart(part *types.Part, rs *cmttypes.RoundState) []cmt.Message {
	var expected types.PartSetHeader
	switch {
	case rs.ProposalBlockParts != nil && !rs.ProposalBlockParts.BitArray().IsFull(): // IsComplete takes no lock.
		expected = rs.ProposalBlockParts.Header()
	case rs.ProposalBlockParts == nil && g.proposal != nil && g.proposal.Round == rs.Round:
		expected = g.proposal.BlockID.PartSetHeader // The proposal is still in CometBFT's queue.
	default:
		return nil
	}
	a := &g.block
	if !a.parts.HasHeader(expected) {
		*a = assembly{parts: types.NewPartSetFromHeader(expected)}
	}
	if !a.complete {
		if _, err := a.parts.AddPart(part); err != nil || !a.parts.IsComplete() {
			return nil
		}
		a.complete = true
		a.valid = isWellFormed(a.parts)
	}
	if !a.valid || a.admitted && a.round == rs.Round && a.target == rs.ProposalBlockParts {
		return nil
	}
	a.admitted = true
	a.round = rs.Round
	a.target = rs.ProposalBlockParts
	var all []cmt.Message
	for i := range int(a.parts.Total()) {
		all = append(all, &cmt.BlockPartMessage{Height: rs.Height, Round: rs.Round, Part: a.parts.GetPart(i)})
	}
	return all
}

// isWellFormed reports whether parts are the canonical encoding of a block. A block's hash covers
// neither unknown fields nor all of its empty last commit, so it could have several sets of parts.
// CometBFT panics if it holds one set when a quorum precommits another.
func isWellFormed(parts *types.PartSet) bool {
	var message typespb.Block
	encoded, err := io.ReadAll(parts.GetReader())
	if err != nil || message.Unmarshal(encoded) != nil {
		return false
	}
	block, err := parseCometBlock(&message)
	if err != nil {
		return false
	}
	block.LastCommit = new(types.Commit)
	canonical, err := block.MakePartSet(types.BlockPartSizeBytes)
	return err == nil && canonical.HasHeader(parts.Header())
}
