package seal

import (
	"crypto/sha256"
	"encoding/hex"

	"google.golang.org/protobuf/encoding/protowire"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const roundTag = "shardy/round/v1\x00"

// The field numbers and vote types of CometBFT's CanonicalVote.
const (
	voteTypeField    = 1
	voteHeightField  = 2
	voteRoundField   = 3
	voteBlockField   = 4
	voteTimeField    = 5
	voteChainField   = 6
	blockHashField   = 1
	blockPartsField  = 2
	partsCountField  = 1
	partsRootField   = 2
	prevoteType      = 1
	precommitType    = 2
	roundChainIDSize = 24 // bytes; CometBFT allows 50 characters
)

// RoundChainID returns the chain ID under which the validators vote in the rounds that decide the
// block after parent.
func RoundChainID(chain string, parent []byte) string {
	h := sha256.Sum256(append(appendTagged(nil, roundTag, chain), parent...))
	return hex.EncodeToString(h[:roundChainIDSize])
}

// RoundVoteText returns the message that the validator of p signed for v, which is one of its two
// votes. CometBFT defines the encoding. Its second byte is a field tag, so it differs from every
// message that begins with a domain separation tag.
func RoundVoteText(chain string, p *ledgerv1.RoundVotePair, v *ledgerv1.RoundVote) []byte {
	voteType := uint64(prevoteType)
	if p.GetPrecommit() {
		voteType = precommitType
	}
	b := appendVarintField(nil, voteTypeField, voteType)
	b = appendFixedField(b, voteHeightField, p.GetHeight())
	b = appendFixedField(b, voteRoundField, uint64(p.GetRound()))
	if len(v.GetProposal()) > 0 {
		parts := appendVarintField(nil, partsCountField, uint64(v.Parts))
		parts = appendBytesField(parts, partsRootField, v.PartsRoot)
		block := appendBytesField(nil, blockHashField, v.Proposal)
		block = appendBytesField(block, blockPartsField, parts)
		b = appendBytesField(b, voteBlockField, block)
	}
	b = appendBytesField(b, voteTimeField, nil)
	b = appendBytesField(b, voteChainField, []byte(RoundChainID(chain, p.GetParent())))
	return protowire.AppendBytes(nil, b)
}

func appendVarintField(b []byte, field protowire.Number, v uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), v)
}

// appendFixedField appends a 64-bit field, unless v is zero.
func appendFixedField(b []byte, field protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendFixed64(protowire.AppendTag(b, field, protowire.Fixed64Type), v)
}

func appendBytesField(b []byte, field protowire.Number, v []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), v)
}
