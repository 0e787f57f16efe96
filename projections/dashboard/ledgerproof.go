package dashboard

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strconv"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/ledger/trie"
	"github.com/shardy-network/orchestrator/events/phrase"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// proofView shows the proof of a ledger value: the block, its signatures and the path through the
// state trie.
type proofView struct {
	Checked    badge
	Summary    string
	Properties []property
	Siblings   []sibling
	Command    string // commands that export the proof and verify it without this orchestrator
}

// sibling is a sibling hash on the path from the trie's root to a value.
type sibling struct {
	Level int
	Side  string // "left" or "right"
	Hash  string
}

func headerHash(header []byte) []byte {
	h := seal.HeaderHash(header)
	return h[:]
}

// newProofView checks and displays the proof of the account with the given key.
func newProofView(c certifiedProof, now *operatorv1.GetLedgerResponse, key []byte) proofView {
	v := proofView{Command: fmt.Sprintf("shardy ledger proof %x --genesis chain.genesis -o account.proof\nshardy ledger proof --check account.proof --genesis chain.genesis", key)}
	v.Checked, v.Summary = checkProof(c, seal.AccountKey(key))
	presence := "the key is present"
	if len(c.proof.GetValue()) == 0 {
		presence = "the key is absent"
	}
	filled := 0
	for i, s := range c.proof.GetSiblings() {
		if len(s) == 0 {
			continue
		}
		filled++
		v.Siblings = append(v.Siblings, sibling{Level: i + 1, Side: sideOf(c.proof.GetKey(), i), Hash: hex.EncodeToString(s)})
	}
	v.Properties = []property{
		{"Block", linkCell(formatCount(c.header.GetHeight()), linkBlock(c.header.GetHeight()))},
		{"Header hash", hexCell(c.hash, "")},
		{"Signatures", textCell(signaturesText(c.header, c.certificate, now.GetValidators()))},
		{"State root", hexCell(c.header.GetState(), "")},
		{"Trie key", hexCell(c.proof.GetKey(), "").withDetail(presence)},
		{"Siblings", textCell(strconv.Itoa(filled)).withDetail(fmt.Sprintf("of %d levels; the others are empty", len(c.proof.GetSiblings())))},
	}
	return v
}

// sideOf returns the side of the sibling at a trie level, which is opposite the branch that the key
// takes.
func sideOf(trieKey []byte, level int) string {
	if level/8 >= len(trieKey) {
		return "–"
	}
	if trieKey[level/8]>>(7-level%8)&1 == 1 {
		return "left"
	}
	return "right"
}

// checkProof verifies the proof for a trie key in the same way as "shardy ledger proof --check".
func checkProof(c certifiedProof, trieKey trie.Hash) (badge, string) {
	var root trie.Hash
	if copy(root[:], c.header.GetState()) != len(root) {
		return badge{toneDead, "Invalid"}, "The header has no state root."
	}
	if !bytes.Equal(c.proof.GetKey(), trieKey[:]) {
		return badge{toneDead, "Invalid"}, "The proof is for a different key."
	}
	if _, err := trie.Verify(root, c.proof); err != nil {
		return badge{toneDead, "Invalid"}, "The proof does not lead to the state root of the block."
	}
	switch {
	case c.header.GetHeight() == 0:
		return badge{toneVerified, "Matches genesis"}, "The proof leads to the genesis state and can be checked with the genesis file."
	case !c.currentSet:
		return badge{toneVerified, "Matches the block"}, "The block changed the validator set; it was signed by version " + formatCount(c.header.GetValidatorsVersion()) + "."
	}
	if err := light.VerifyCertificate(c.encoded, c.set, c.certificate); err != nil {
		return badge{toneDead, "Invalid"}, "The block is not signed by a quorum of validators."
	}
	return badge{toneVerified, "Verified"}, "The proof leads to a block signed by a quorum of validators. It was checked when this page was rendered."
}

// signaturesText formats the numbers of signatures, validators and required signatures of a block.
func signaturesText(h *ledgerv1.Header, c *ledgerv1.Certificate, set *ledgerv1.ValidatorSet) string {
	n := len(c.GetSignatures())
	if h.GetHeight() == 0 {
		return "none: genesis"
	}
	if h.GetValidatorsVersion() != set.GetVersion() {
		return phrase.Count(n, "signature")
	}
	of := len(set.GetValidators())
	return fmt.Sprintf("%d of %d, %d needed", n, of, light.Quorum(of))
}
