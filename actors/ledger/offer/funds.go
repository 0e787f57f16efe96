package offer

import (
	"bytes"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// ParseGenesis decodes a genesis file, and checks the fields that a worker uses.
func ParseGenesis(encoded []byte) (*ledgerv1.Genesis, error) {
	g := new(ledgerv1.Genesis)
	if proto.Unmarshal(encoded, g) != nil || g.ChainId == "" || g.Params == nil || len(g.Validators) == 0 {
		return nil, errors.New("not a genesis; ask an operator for the file that it passes to serve --mesh-genesis")
	}
	return g, nil
}

// NewClient returns a light client that trusts the validators of a genesis. The caller should set its GenesisFile.
func NewClient(g *ledgerv1.Genesis) light.Client {
	return light.Client{
		Chain: g.ChainId, Validators: &ledgerv1.ValidatorSet{Version: 1, Validators: g.Validators},
		Bound: startsWithSecondRules(g),
	}
}

// startsWithSecondRules reports whether a genesis chooses or inherits version 2 of the rules, or a later one.
func startsWithSecondRules(g *ledgerv1.Genesis) bool {
	mark := Endowed(g, []byte(seal.RulesMark))
	return mark != nil && mark.Balance == 0 && mark.Stake == 0 || inherited(g, seal.RulesKey()) != nil
}

// inherited returns the value of a state entry that a genesis takes over from its predecessor, or nil.
func inherited(g *ledgerv1.Genesis, trieKey seal.Hash) []byte {
	for _, e := range g.GetPredecessor().GetEntries() {
		if bytes.Equal(e.GetKey(), trieKey[:]) {
			return e.Value
		}
	}
	return nil
}

// Endowed returns an account as a genesis creates or inherits it, or nil.
func Endowed(g *ledgerv1.Genesis, key []byte) *ledgerv1.Account {
	a := new(ledgerv1.Account)
	if v := inherited(g, seal.AccountKey(key)); v != nil && proto.Unmarshal(v, a) == nil {
		return a
	}
	for _, e := range g.Endowments {
		if bytes.Equal(e.Key, key) {
			return &ledgerv1.Account{Balance: e.Balance, Stake: e.Stake}
		}
	}
	return nil
}

// Funds returns the micro-units from which an operator can pay workers. The account may be nil.
//
// It follows the ledger, which refuses the settlements of a tombstoned account. A jailed account loses only its stake
// bonus and the right to impose penalties, so its balance counts.
func Funds(operator *ledgerv1.Account) uint64 {
	if operator.GetTombstoned() {
		return 0
	}
	return operator.GetBalance()
}
