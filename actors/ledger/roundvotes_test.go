package ledger

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// roundVotes returns evidence with two prevotes of validator n. An empty name is a vote against the proposal.
func roundVotes(n int, height uint64, first, second string) *ledgerv1.Action {
	p := &ledgerv1.RoundVotePair{Validator: pub(n), Height: height, Parent: make([]byte, sha256.Size), Round: 2}
	sign := func(name string) *ledgerv1.RoundVote {
		v := new(ledgerv1.RoundVote)
		if hash := sha256.Sum256([]byte(name)); name != "" {
			v = &ledgerv1.RoundVote{Proposal: hash[:], Parts: 1, PartsRoot: hash[:]}
		}
		v.Signature = ed25519.Sign(keyOf(n), seal.RoundVoteText(chain, p, v))
		return v
	}
	p.First = sign(first)
	p.Second = sign(second)
	return equivocationOf(&ledgerv1.Equivocation{Kind: &ledgerv1.Equivocation_RoundVotes{RoundVotes: p}})
}

func checkAlone(a *ledgerv1.Action) (Checked, error) {
	tx := &ledgerv1.Transaction{ChainId: chain, Sender: pub(client), Salt: make([]byte, 16), ValidUntil: 5, Actions: []*ledgerv1.Action{a}}
	return Check(chain, Sign(tx, keyOf(client)))
}

func TestConflictingRoundVotesArePunished(t *testing.T) {
	w := newLatestWorld(t, shortParams())
	for _, same := range []string{"a", ""} {
		if code := w.do(client, roundVotes(val1, 1, same, same)); code != badEvidence {
			t.Errorf("two votes for %q: %v", same, code)
		}
	}
	stake := w.account(val1).Stake
	w.must(client, roundVotes(val1, 1, "a", ""))
	expect(t, "stake", w.account(val1).Stake, stake-stake/20)
	if !w.account(val1).Tombstoned {
		t.Error("not tombstoned")
	}
}

func TestRoundVotesNeedTheSwitch(t *testing.T) {
	c, err := checkAlone(roundVotes(val1, 1, "a", "b"))
	if err != nil {
		t.Fatal(err)
	}
	if err := newWorld(t, shortParams()).State.Admits(c); !errors.Is(err, ErrRules) {
		t.Errorf("got %v, want ErrRules", err)
	}
}

// TestHonestRoundVotesAreNoEvidence checks that a validator's votes from different steps cannot be
// presented as a pair, and that one vote cannot be made to look like two.
func TestHonestRoundVotesAreNoEvidence(t *testing.T) {
	for name, edit := range map[string]func(*ledgerv1.RoundVotePair){
		"another round":  func(p *ledgerv1.RoundVotePair) { p.Round++ },
		"another height": func(p *ledgerv1.RoundVotePair) { p.Height++ },
		"another step":   func(p *ledgerv1.RoundVotePair) { p.Precommit = true },
		"another parent": func(p *ledgerv1.RoundVotePair) { p.Parent[0]++ },
		"unsigned parts": func(p *ledgerv1.RoundVotePair) {
			p.First = &ledgerv1.RoundVote{Parts: 1, Signature: p.Second.Signature}
		},
		"a missing vote": func(p *ledgerv1.RoundVotePair) { p.First = nil },
	} {
		a := roundVotes(val1, 1, "a", "")
		if _, err := checkAlone(a); err != nil {
			t.Fatal(err)
		}
		edit(a.GetEquivocation().GetRoundVotes())
		if _, err := checkAlone(a); err == nil {
			t.Errorf("%s: the evidence is accepted", name)
		}
	}
}
