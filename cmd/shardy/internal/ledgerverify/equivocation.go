package ledgerverify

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

func EquivocationAction(e *ledgerv1.Equivocation) *ledgerv1.Action {
	return &ledgerv1.Action{Kind: &ledgerv1.Action_Equivocation{Equivocation: e}}
}

// votesTwice finds the validators that voted for both blocks of a fork in one view. Votes whose signatures
// are wrong are nobody's.
func ConflictingVotes(data []byte) (pairs []*ledgerv1.VotePair, err error) {
	var c Comparison
	if data, err = written.Text(data); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(data, &c); err != nil || c.Fork == nil || len(c.Fork.Sides) != 2 {
		return nil, errors.New("it shows no fork: want what ledger verify --at --json printed")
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
		return nil, errors.New("no validator has signed both sides in one view")
	}
	return pairs, nil
}

// votes are the votes under one side of a fork, by key.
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

// contradict refuses two checkpoints that can both be heads of one log, and returns its origin.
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
		return "", rejectf("they are of two logs, %s and %s", a.Origin, b.Origin)
	case a.Size != b.Size:
		return "", rejectf("they have %d and %d records: both can be heads of one log", a.Size, b.Size)
	case a.Root == b.Root:
		return "", rejectf("they agree")
	}
	return a.Origin, nil
}
