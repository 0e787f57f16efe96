package verify

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/gateway/written"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// EquivocationAction wraps e in a ledger action.
func EquivocationAction(e *ledgerv1.Equivocation) *ledgerv1.Action {
	return &ledgerv1.Action{Kind: &ledgerv1.Action_Equivocation{Equivocation: e}}
}

// ConflictingVotes returns the votes of the validators that signed both blocks of a fork in the
// same view. data is a [Comparison] encoded as JSON. Votes with an invalid signature are ignored.
func ConflictingVotes(data []byte) (pairs []*ledgerv1.VotePair, err error) {
	var c Comparison
	if data, err = written.Text(data); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(data, &c); err != nil || c.Fork == nil || len(c.Fork.Sides) != 2 {
		return nil, errors.New("the file does not describe a fork: want the output of ledger verify --at --json")
	}
	votes := make([]map[string]*ledgerv1.Vote, 2)
	for i, side := range c.Fork.Sides {
		if votes[i], err = side.votes(c.ChainID); err != nil {
			return nil, err
		}
	}
	for _, key := range slices.Sorted(maps.Keys(votes[0])) {
		first, second := votes[0][key], votes[1][key]
		if second != nil && first.Height == second.Height && first.View == second.View && first.ValidatorsVersion == second.ValidatorsVersion &&
			!bytes.Equal(first.Block, second.Block) {
			pairs = append(pairs, &ledgerv1.VotePair{Validator: []byte(key), First: first, Second: second})
		}
	}
	if len(pairs) == 0 {
		return nil, errors.New("no validator signed both blocks in the same view")
	}
	return pairs, nil
}

// votes returns the validly signed votes in the certificate of s, keyed by validator.
func (s forkSide) votes(chain string) (map[string]*ledgerv1.Vote, error) {
	header, err := hex.DecodeString(s.Header)
	if err != nil {
		return nil, fmt.Errorf("header: %w", err)
	}
	encoded, err := hex.DecodeString(s.Certificate)
	if err != nil {
		return nil, fmt.Errorf("certificate: %w", err)
	}
	h, err := light.ParseHeader(chain, header)
	if err != nil {
		return nil, err
	}
	certificate, err := parseCertificate(encoded)
	if err != nil {
		return nil, err
	}
	votes := map[string]*ledgerv1.Vote{}
	for _, sig := range certificate.GetSignatures() {
		v := seal.VoteOf(certificate, h.ValidatorsVersion)
		v.Signature = sig.GetSignature()
		if seal.VerifyVote(chain, v, sig.GetValidator(), v.Signature) {
			votes[string(sig.GetValidator())] = v
		}
	}
	return votes, nil
}

// CheckConflictingCheckpoints returns the origin of a log if the two checkpoints conflict, that is,
// if they have the same origin and size but different roots. Otherwise it returns a
// [RejectedError].
func CheckConflictingCheckpoints(first, second []byte) (origin string, err error) {
	a, err := checkpoint.Read(first)
	if err != nil {
		return "", rejectf("%w", err)
	}
	b, err := checkpoint.Read(second)
	switch {
	case err != nil:
		return "", rejectf("%w", err)
	case a.Origin != b.Origin:
		return "", rejectf("the checkpoints belong to different logs, %s and %s", a.Origin, b.Origin)
	case a.Size != b.Size:
		return "", rejectf("the checkpoints have different sizes (%d and %d records), so they may both be valid", a.Size, b.Size)
	case a.Root == b.Root:
		return "", rejectf("the checkpoints agree")
	}
	return a.Origin, nil
}
