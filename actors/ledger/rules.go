package ledger

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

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

// laterFields MUST list every field that RulesPerJob lacks in the messages of a transaction that it has.
var laterFields = map[protoreflect.FullName]bool{
	"shardy.ledger.v1.Action.rules_change":      true,
	"shardy.ledger.v1.Action.range_settlement":  true,
	"shardy.ledger.v1.Action.acknowledgement":   true,
	"shardy.ledger.v1.Equivocation.round_votes": true,
	"shardy.ledger.v1.JobEscrow.listed":         true,
	"shardy.ledger.v1.LogAnchor.predecessor":    true,
	"shardy.ledger.v1.Settlement.results":       true,
}

// hasLaterField reports whether a valid encoding of a message mentions one of laterFields. The decoded
// message would not show an explicit zero, or a member of a oneof that another has replaced, but
// earlier programs reject both.
func hasLaterField(message protoreflect.MessageDescriptor, encoded []byte) bool {
	for len(encoded) > 0 {
		number, wireType, size := protowire.ConsumeField(encoded)
		if size < 0 {
			return true
		}
		field := message.Fields().ByNumber(number)
		if field == nil || laterFields[field.FullName()] {
			return true
		}
		if field.Message() != nil && wireType == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(encoded)
			nested, _ := protowire.ConsumeBytes(encoded[tagSize:])
			if hasLaterField(field.Message(), nested) {
				return true
			}
		}
		encoded = encoded[size:]
	}
	return false
}

// Admits returns an error that wraps ErrRules if the next block would be invalid with c in it.
func (s State) Admits(c Checked) error {
	if s.rules >= RulesPerWorker || !c.later {
		return nil
	}
	actions := c.body.GetActions()
	switch {
	case !slices.ContainsFunc(actions, func(a *ledgerv1.Action) bool { return a.GetRulesChange() != nil }):
		return fmt.Errorf("%w: it needs version %d, but the ledger has version %d; see shardy ledger rules", ErrRules, RulesPerWorker, s.rules)
	case len(actions) > 1:
		return fmt.Errorf("%w: a switch of the rules must be the only action", ErrRules)
	}
	if r := checkQuorum(s.validators, actions[0].GetRulesChange().Approvals); r != nil {
		return fmt.Errorf("%w: a switch of the rules needs the approval of a quorum: %s", ErrRules, r.detail)
	}
	return nil
}

// recordRules stores the version that the genesis has chosen, before any transaction can change the
// account by which it did so.
func (d *draft) recordRules() {
	if d.rules() > RulesPerJob && d.get(seal.RulesKey()) == nil {
		d.set(seal.RulesKey(), encode(&ledgerv1.RulesChangeBody{Version: uint32(d.rules())}))
	}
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
