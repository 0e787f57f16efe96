package ledger

import (
	"fmt"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/ledger/trie"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// draft is a block while it is executed: what it has changed so far, and what the transaction at hand has changed on top.
// The maps are only looked things up in; order says what was written, so that no result depends on the order of a map.
type draft struct {
	base   State
	height uint64
	params *ledgerv1.Params

	block, tx layer
}

// layer is a set of changes.
type layer struct {
	accounts    map[Hash]*ledgerv1.Account
	values      map[Hash][]byte // of all other kinds; nil: taken out
	order       []Hash          // of accounts and values, as they were first written
	totals      supplyTotals
	validators  *ledgerv1.ValidatorSet
	dues        []scheduledTask
	newAccounts uint64 // accounts that were not there before
}

// pots are the places where money can be, see ledgerv1.Supply.
type supplyTotals struct {
	balances, stakes, escrows, penalties, treasury, burned uint64
	inWindow                                               uint64 // slashed
}

// due is what is to happen at a later height.
type scheduledTask struct {
	height uint64
	task   *ledgerv1.Due
}

func newLayer(p supplyTotals, v *ledgerv1.ValidatorSet) layer {
	return layer{accounts: map[Hash]*ledgerv1.Account{}, values: map[Hash][]byte{}, totals: p, validators: v}
}

func newDraft(s State, height uint64) *draft {
	p := supplyTotals{
		s.supply.Balances, s.supply.Stakes, s.supply.Escrows, s.supply.Penalties, s.supply.Treasury, s.supply.Burned,
		s.supply.SlashedInWindow,
	}
	return &draft{base: s, height: height, params: s.params, block: newLayer(p, s.validators), tx: newLayer(p, s.validators)}
}

// account returns an account that the transaction at hand may change.
func (d *draft) account(key []byte) *ledgerv1.Account {
	trieKey := seal.AccountKey(key)
	if a := d.tx.accounts[trieKey]; a != nil {
		return a
	}
	a := d.find(trieKey)
	if a == nil {
		a = newAccount(key)
		d.tx.newAccounts++
	} else {
		a = cloneAccount(a)
	}
	d.tx.accounts[trieKey] = a
	d.tx.order = append(d.tx.order, trieKey)
	return a
}

// exists reports whether anybody ever gave anything to this key.
func (d *draft) exists(key []byte) bool {
	trieKey := seal.AccountKey(key)
	return d.tx.accounts[trieKey] != nil || d.find(trieKey) != nil
}

// find returns an account as it was before the transaction at hand; nil if there was none.
func (d *draft) find(trieKey Hash) *ledgerv1.Account {
	if a := d.block.accounts[trieKey]; a != nil {
		return a
	}
	return lookup[ledgerv1.Account](d.base, trieKey)
}

// get returns what lies at a place that is not an account's.
func (d *draft) get(trieKey Hash) []byte {
	if v, ok := d.tx.values[trieKey]; ok {
		return v
	}
	if v, ok := d.block.values[trieKey]; ok {
		return v
	}
	return d.base.trie.Get(trieKey)
}

// set puts something at a place that is not an account's; nil takes it out.
func (d *draft) set(trieKey Hash, value []byte) {
	if _, again := d.tx.values[trieKey]; !again {
		d.tx.order = append(d.tx.order, trieKey)
	}
	d.tx.values[trieKey] = value
}

// at orders that something happens at a later height.
func (d *draft) schedule(height uint64, task *ledgerv1.Due) {
	d.tx.dues = append(d.tx.dues, scheduledTask{height, task})
}

// keep makes what the transaction at hand has changed a part of the block.
func (d *draft) commitTx() {
	for _, trieKey := range d.tx.order {
		_, account := d.block.accounts[trieKey]
		_, value := d.block.values[trieKey]
		if !account && !value {
			d.block.order = append(d.block.order, trieKey)
		}
		if a := d.tx.accounts[trieKey]; a != nil {
			d.block.accounts[trieKey] = a
		} else {
			d.block.values[trieKey] = d.tx.values[trieKey]
		}
	}
	d.block.dues = append(d.block.dues, d.tx.dues...)
	d.block.newAccounts += d.tx.newAccounts
	d.block.totals, d.block.validators = d.tx.totals, d.tx.validators
	d.rollbackTx()
}

// drop forgets what the transaction at hand has changed.
func (d *draft) rollbackTx() {
	clear(d.tx.accounts)
	clear(d.tx.values)
	d.tx.order, d.tx.dues, d.tx.newAccounts = d.tx.order[:0], d.tx.dues[:0], 0
	d.tx.totals, d.tx.validators = d.block.totals, d.block.validators
}

// close makes the state after the block.
func (d *draft) finish() (State, error) {
	d.storeScheduled()
	changes := make([]trie.Change, 0, len(d.block.order)+2)
	for _, trieKey := range d.block.order {
		value := d.block.values[trieKey]
		if a := d.block.accounts[trieKey]; a != nil {
			value = encode(a)
		}
		changes = append(changes, trie.Change{Key: trieKey, Value: value})
	}
	s, p := d.base, d.block.totals
	s.height = d.height
	s.numAccounts += d.block.newAccounts
	s.supply = &ledgerv1.Supply{
		Total: s.supply.Total, Balances: p.balances, Stakes: p.stakes, Escrows: p.escrows, Penalties: p.penalties,
		Treasury: p.treasury, Burned: p.burned, SlashedInWindow: p.inWindow,
	}
	if sumSupply(s.supply) != s.supply.Total {
		return State{}, fmt.Errorf("%w: money was made or lost at height %d", ErrBlock, d.height)
	}
	changes = append(changes, trie.Change{Key: seal.SupplyKey(), Value: encode(s.supply)})
	if d.block.validators != s.validators {
		s.validators = d.block.validators
		changes = append(changes, trie.Change{Key: seal.ValidatorsKey(), Value: encode(s.validators)})
	}
	s.trie = s.trie.Update(changes)
	return s, nil
}

// sum is all the money there is. Each pot is at most MaxSupply, so four can be added, and the rest as well while the
// promise holds.
func sumSupply(s *ledgerv1.Supply) uint64 {
	return s.Balances + s.Stakes + s.Escrows + s.Penalties + s.Treasury + s.Burned
}
