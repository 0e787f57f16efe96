package consensus

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"

	cmttypes "github.com/cometbft/cometbft/consensus/types"
	"github.com/cometbft/cometbft/crypto"
	cmted25519 "github.com/cometbft/cometbft/crypto/ed25519"
	typespb "github.com/cometbft/cometbft/proto/tendermint/types"
	"github.com/cometbft/cometbft/types"
)

// signer signs CometBFT's proposals and votes for one height, each after the vote log has recorded it.
type signer struct {
	in     *instance
	height int64
	votes  *cmttypes.HeightVoteSet // the votes that CometBFT has counted
}

func (s signer) GetPubKey() (crypto.PubKey, error) { return cmted25519.PubKey(s.in.e.self[:]), nil }

func (s signer) SignProposal(chain string, p *typespb.Proposal) error {
	text := types.ProposalSignBytes(chain, p)
	signature := ed25519.Sign(s.in.e.cfg.Key, text)
	if err := s.record(p.Height, p.Round, stepPropose, text, nil); err != nil {
		return err
	}
	p.Signature = signature
	return nil
}

// SignVote gives every vote the same time, so a vote that is repeated after a crash is identical.
func (s signer) SignVote(chain string, v *typespb.Vote) error {
	signed := *v
	signed.Timestamp = epoch
	text := types.VoteSignBytes(chain, &signed)
	signed.Signature = ed25519.Sign(s.in.e.cfg.Key, text)
	if last, _ := s.in.votes.signedAt(uint64(v.Height)); breaksLock(v, last.Lock, s.votes) {
		s.in.fail(fmt.Errorf("%w: the WAL lacks the lock of round %d", errDamaged, last.Lock.Round))
	}
	kind := stepPrevote
	if v.Type == typespb.PrecommitType {
		kind = stepPrecommit
	}
	if err := s.record(v.Height, v.Round, kind, text, &signed); err != nil {
		return err
	}
	*v = signed
	return nil
}

// breaksLock reports whether v is a prevote against a locked block, although no later round has had
// a majority of prevotes against that block. Agreement rests on this rule. CometBFT keeps it, unless a
// replay of its WAL has gone wrong.
func breaksLock(v *typespb.Vote, l lock, votes *cmttypes.HeightVoteSet) bool {
	if v.Type != typespb.PrevoteType || l == (lock{}) || v.Round <= l.Round || bytes.Equal(v.BlockID.Hash, l.Block[:]) {
		return false
	}
	for round := l.Round + 1; round <= v.Round; round++ {
		if id, ok := votes.Prevotes(round).TwoThirdsMajority(); ok && !bytes.Equal(id.Hash, l.Block[:]) {
			return false
		}
	}
	return true
}

// record returns nil if the signature may be released. Refusals are normal while CometBFT replays its WAL.
func (s signer) record(height int64, round int32, kind stepKind, text []byte, vote *typespb.Vote) error {
	if height != s.height || s.in.ended() {
		return ErrClosed
	}
	err := s.in.votes.record(step{Height: uint64(height), Round: round, Kind: kind}, text, vote)
	if err != nil && !errors.Is(err, errConflict) {
		s.in.fail(err)
	}
	return err
}
