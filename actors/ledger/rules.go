package ledger

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Rules is a version of the ledger's rules. A later version only adds actions and fields, and
// executes the earlier ones as before.
//
// A program rejects a block that has an action or a field that it does not know, even in a failed
// transaction. A block is therefore invalid if one of its transactions needs later rules than those
// in force, so that earlier programs can follow a ledger until a quorum has approved the switch.
type Rules uint32

// The versions of the rules.
const (
	// RulesPerJob pays each job from an escrow of its own.
	RulesPerJob Rules = 1
	// RulesPerWorker adds range settlements, which pay each worker once for many jobs.
	RulesPerWorker Rules = 2

	// LatestRules is the version with which new ledgers start.
	LatestRules = RulesPerWorker
)

// Rules returns the version of the rules for the next block.
func (s State) Rules() Rules { return s.rules }

// rules returns the version of the rules for the draft's block. A switch takes effect in the block
// after it.
func (d *draft) rules() Rules { return d.base.rules }

// rulesOf returns the earliest version of the rules that knows a and all of its fields. Every
// action, field and kind of evidence that RulesPerJob lacks MUST be listed here.
func rulesOf(a *ledgerv1.Action) Rules {
	if a.GetLogAnchor().GetPredecessor() != "" {
		return RulesPerWorker
	}
	switch a.GetKind().(type) {
	case *ledgerv1.Action_RulesChange, *ledgerv1.Action_RangeSettlement, *ledgerv1.Action_Acknowledgement:
		return RulesPerWorker
	}
	if a.GetJobEscrow().GetListed() || a.GetTaskVerified().GetSequence() != 0 {
		return RulesPerWorker
	}
	if a.GetEquivocation().GetRoundVotes() != nil {
		return RulesPerWorker
	}
	return RulesPerJob
}

// Admits returns an error that wraps ErrRules if the next block would be invalid with c in it.
func (s State) Admits(c Checked) error {
	actions := c.body.GetActions()
	if len(actions) == 1 && actions[0].GetRulesChange() != nil && checkQuorum(s.validators, actions[0].GetRulesChange().Approvals) == nil {
		return nil
	}
	for i, a := range actions {
		needed := rulesOf(a)
		switch {
		case needed <= s.rules:
		case a.GetRulesChange() != nil:
			return fmt.Errorf("%w: a switch of the rules needs the approval of a quorum, and must be the only action", ErrRules)
		default:
			return fmt.Errorf("%w: action %d needs version %d, but the ledger has version %d; see shardy ledger rules", ErrRules, i, needed, s.rules)
		}
	}
	return nil
}

// changeRules applies an approved switch to later rules.
func (d *draft) changeRules(t *ledgerv1.RulesChange) *refusal {
	b, err := parseRulesChange(t)
	if err != nil {
		return refuse(badEvidence, "%v", err) // Unreachable after Check.
	}
	if Rules(b.Version) <= d.rules() {
		return refuse(wrongVersion, "the rules already have version %d", d.rules())
	}
	// The validators are those that Admits has counted, whatever else the block contains.
	if r := checkQuorum(d.base.validators, t.Approvals); r != nil {
		return r
	}
	d.set(seal.RulesKey(), encode(b))
	return nil
}

// parseRulesChange decodes and validates the approved body of a switch of the rules.
func parseRulesChange(c *ledgerv1.RulesChange) (*ledgerv1.RulesChangeBody, error) {
	b := new(ledgerv1.RulesChangeBody)
	if unmarshal(c.GetBody(), b) != nil || !allFieldsKnown(b.ProtoReflect()) {
		return nil, errBody
	}
	if Rules(b.Version) <= RulesPerJob || Rules(b.Version) > LatestRules {
		return nil, fmt.Errorf("this version cannot switch to version %d of the rules; upgrade it", b.Version)
	}
	return b, nil
}

// rulesMark is the key whose empty endowment makes a genesis start with RulesPerWorker.
//
// Light clients of earlier releases refuse a genesis with a field that they do not know, and derive
// the chain's identity from its initial state. To them the mark is an empty account, so they can
// still verify balances. No transaction can create such an account: nobody can sign for the key,
// and a transfer leaves a balance.
var rulesMark = [ed25519.PublicKeySize]byte([]byte(seal.RulesMark))

// rulesMarkKey is the trie key of the account of rulesMark.
var rulesMarkKey = seal.AccountKey(rulesMark[:])

// SetRules makes a genesis start with the given rules. A genesis for which it was not called starts
// with RulesPerJob.
func SetRules(g *ledgerv1.Genesis, r Rules) {
	g.Endowments = Endowments(g)
	if r >= RulesPerWorker {
		g.Endowments = append(g.Endowments, &ledgerv1.Endowment{Key: bytes.Clone(rulesMark[:])})
	}
}

// Endowments returns the initial accounts of a genesis, without the entry that SetRules adds.
func Endowments(g *ledgerv1.Genesis) []*ledgerv1.Endowment {
	return slices.DeleteFunc(slices.Clone(g.GetEndowments()), func(e *ledgerv1.Endowment) bool {
		return bytes.Equal(e.GetKey(), rulesMark[:]) && e.Balance == 0 && e.Stake == 0
	})
}

// isRulesMark reports whether a state entry is the one that SetRules causes.
func isRulesMark(trieKey Hash, value []byte) bool {
	return trieKey == rulesMarkKey && bytes.Equal(value, encode(newAccount(rulesMark[:])))
}

// storedRules returns the version of the rules that the trie of s records.
func storedRules(s State) Rules {
	if b := lookup[ledgerv1.RulesChangeBody](s, seal.RulesKey()); b != nil {
		return Rules(b.Version)
	}
	if isRulesMark(rulesMarkKey, s.trie.Get(rulesMarkKey)) {
		return RulesPerWorker
	}
	return RulesPerJob
}
