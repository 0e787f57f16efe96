package ledger

import (
	"fmt"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/ledger/trie"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// draft holds the changes of a block during its execution, in two layers above the base state:
// block has the changes of finished transactions, and tx those of the current one. The maps are
// used only for lookups. Iteration follows layer.order, so that no result depends on map order.
type draft struct {
	base   State
	height uint64
	params *ledgerv1.Params

	block, tx layer
}

// layer is a set of uncommitted changes to the state.
type layer struct {
	accounts    map[Hash]*ledgerv1.Account
	values      map[Hash][]byte // entries other than accounts; nil marks a deletion
	order       []Hash          // keys of accounts and values, in order of first write
	totals      supplyTotals
	validators  *ledgerv1.ValidatorSet
	dues        []scheduledTask
	newAccounts uint64 // number of accounts created
}

// supplyTotals divides the money supply by category. See ledgerv1.Supply.
type supplyTotals struct {
	balances, stakes, escrows, penalties, treasury, burned uint64
	// amount slashed in the last Params.CorrelationBlocks blocks
	inWindow uint64
}

// scheduledTask is a state change, such as a refund, that the ledger makes at a later height.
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

// account returns the current transaction's mutable copy of an account. It creates the account if
// it does not exist.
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

// exists reports whether the key has an account.
func (d *draft) exists(key []byte) bool {
	trieKey := seal.AccountKey(key)
	return d.tx.accounts[trieKey] != nil || d.find(trieKey) != nil
}

// find returns an account as it was before the current transaction, or nil if it did not exist.
func (d *draft) find(trieKey Hash) *ledgerv1.Account {
	if a := d.block.accounts[trieKey]; a != nil {
		return a
	}
	return lookup[ledgerv1.Account](d.base, trieKey)
}

// get returns the value at a trie key. It must not be used for accounts.
func (d *draft) get(trieKey Hash) []byte {
	if v, ok := d.tx.values[trieKey]; ok {
		return v
	}
	if v, ok := d.block.values[trieKey]; ok {
		return v
	}
	return d.base.trie.Get(trieKey)
}

// set stores a value at a trie key, or deletes the entry if value is nil. It must not be used for
// accounts.
func (d *draft) set(trieKey Hash, value []byte) {
	if _, again := d.tx.values[trieKey]; !again {
		d.tx.order = append(d.tx.order, trieKey)
	}
	d.tx.values[trieKey] = value
}

// schedule arranges for task to run at the start of the block at height.
func (d *draft) schedule(height uint64, task *ledgerv1.Due) {
	d.tx.dues = append(d.tx.dues, scheduledTask{height, task})
}

// commitTx merges the current transaction's changes into the block.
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

// rollbackTx discards the current transaction's changes.
func (d *draft) rollbackTx() {
	clear(d.tx.accounts)
	clear(d.tx.values)
	d.tx.order, d.tx.dues, d.tx.newAccounts = d.tx.order[:0], d.tx.dues[:0], 0
	d.tx.totals, d.tx.validators = d.block.totals, d.block.validators
}

// finish applies the block's changes and returns the resulting state.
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
		return State{}, fmt.Errorf("%w: the money supply is not conserved at height %d", ErrBlock, d.height)
	}
	changes = append(changes, trie.Change{Key: seal.SupplyKey(), Value: encode(s.supply)})
	if d.block.validators != s.validators {
		s.validators = d.block.validators
		changes = append(changes, trie.Change{Key: seal.ValidatorsKey(), Value: encode(s.validators)})
	}
	s.trie = s.trie.Update(changes)
	if d.block.values[seal.RulesKey()] != nil {
		s.rules = storedRules(s)
	}
	return s, nil
}

// sumSupply adds up all categories of the supply. Each is at most MaxSupply, so any four can be
// added without overflow, and so can all six as long as the supply is conserved.
func sumSupply(s *ledgerv1.Supply) uint64 {
	return s.Balances + s.Stakes + s.Escrows + s.Penalties + s.Treasury + s.Burned
}
