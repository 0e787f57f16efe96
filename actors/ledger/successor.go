package ledger

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/ledger/trie"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Successor returns a genesis that continues with the state s, whose block has the given header. The caller must add
// a new chain ID, under which no earlier transaction or vote is valid, the validators, and
// Predecessor.settled_since_us. The result depends on nothing but s, so anyone who has that state can repeat it.
//
// Every entry is kept, and so are the rules. Heights count from the block of s: a period has the same number of
// blocks left, and a height in the past becomes 0. Only the records of paid jobs last a whole period again, so that one
// time tells how far back they reach.
func (s State) Successor(header []byte) (*ledgerv1.Genesis, error) {
	if seal.HeaderHash(header) != s.head || s.genesis == (Hash{}) {
		return nil, fmt.Errorf("%w: the header is not that of the state, or the state lacks its genesis", ErrGenesis)
	}
	r := rebasing{old: s, entries: maps.Collect(s.trie.All(Hash{}))}
	delete(r.entries, seal.ParamsKey())
	delete(r.entries, seal.ValidatorsKey())
	for a := range s.Accounts() {
		r.account(a)
	}
	r.listedEscrows()
	r.schedule()
	p := &ledgerv1.Predecessor{Genesis: s.genesis[:], Header: header}
	for _, key := range slices.SortedFunc(maps.Keys(r.entries), func(a, b Hash) int { return bytes.Compare(a[:], b[:]) }) {
		p.Entries = append(p.Entries, &ledgerv1.StateEntry{Key: key[:], Value: r.entries[key]})
	}
	return &ledgerv1.Genesis{TimeUs: s.timeUs, Params: proto.CloneOf(s.params), Predecessor: p}, nil
}

// rebasing rewrites the heights in a state. Trie keys are hashes, so it finds the entries with heights through the
// accounts and the scheduled state changes that refer to them.
type rebasing struct {
	old     State
	entries map[Hash][]byte // the new state
}

// ahead converts the height at which a period ends. 0, which stands for no period, stays 0.
func (r rebasing) ahead(height uint64) uint64 {
	if height == 0 {
		return 0
	}
	return max(height, r.old.height+1) - r.old.height
}

// account rewrites an account, and the entries that belong to its key.
func (r rebasing) account(a *ledgerv1.Account) {
	a.JailedUntil = r.ahead(a.JailedUntil)
	for _, u := range a.Unbonding {
		u.Release = r.ahead(u.Release)
	}
	r.entries[seal.AccountKey(a.Key)] = encode(a)
	if anchor := r.old.Anchor(a.Key); anchor != nil {
		anchor.Height = 0
		r.entries[seal.AnchorKey(a.Key)] = encode(anchor)
	}
	if cursor := r.old.Cursor(a.Key); cursor != nil {
		cursor.Height = 0
		r.entries[seal.CursorKey(a.Key)] = encode(cursor)
	}
}

// listedEscrows rewrites the escrows that name their owner and job. Nothing identifies the others until a refund is
// scheduled, so they keep Escrow.opened, which no rule reads.
func (r rebasing) listedEscrows() {
	for trieKey, v := range r.old.trie.All(Hash{}) {
		e := decode(v, new(ledgerv1.Escrow))
		if e.Job != "" && seal.EscrowKey(e.Owner, e.Job) == trieKey {
			e.Opened = 0
			r.entries[trieKey] = encode(e)
		}
	}
}

// schedule rewrites the scheduled state changes, and the entries that they will change.
func (r rebasing) schedule() {
	s, p := r.old, r.old.params
	first := s.height + 1
	if c := lookup[ledgerv1.DueCursor](s, seal.DueCursorKey()); c != nil {
		first = c.Height
		delete(r.entries, seal.DueCursorKey())
	}
	longest := max(p.WindowBlocks, p.UnbondingBlocks, p.EvidenceBlocks, p.ClaimBlocks, p.AppealBlocks, p.CorrelationBlocks)
	next := newDraft(State{supply: s.supply}, 0)
	for height := first; height <= s.height+longest+1; height++ {
		for _, task := range r.takeDues(height, height == first) {
			next.block.dues = append(next.block.dues, scheduledTask{height: r.task(task, height), task: task})
		}
	}
	next.storeScheduled()
	maps.Copy(r.entries, next.block.values)
}

// takeDues removes the pages of a height and returns their state changes. The first pages of the earliest height may
// already have run.
func (r rebasing) takeDues(height uint64, earliest bool) (all []*ledgerv1.Due) {
	var page uint32
	if earliest {
		page = lookup[ledgerv1.DueCursor](r.old, seal.DueCursorKey()).GetPage()
	}
	for ; ; page++ {
		trieKey := seal.DuePageKey(height, page)
		v := r.entries[trieKey]
		if v == nil {
			return all
		}
		all = append(all, decode(v, new(ledgerv1.DueList)).Dues...)
		delete(r.entries, trieKey)
	}
}

// task rewrites the entry that a state change at the given height refers to, and returns the change's new height.
func (r rebasing) task(task *ledgerv1.Due, height uint64) uint64 {
	switch k := task.Kind.(type) {
	case *ledgerv1.Due_Forget:
		var trieKey Hash
		copy(trieKey[:], k.Forget)
		if v := r.entries[trieKey]; v != nil && !bytes.Equal(v, marker) {
			settled := decode(v, new(ledgerv1.Settled))
			settled.Height = 0
			r.entries[trieKey] = encode(settled)
		}
		// The marker of a penalised job must last as long as that job's record.
		return r.old.params.EvidenceBlocks + 1
	case *ledgerv1.Due_Refund:
		if e := r.old.Escrow(k.Refund.Owner, k.Refund.Job); e != nil {
			e.Opened = 0
			e.RefundAt = r.ahead(e.RefundAt)
			r.entries[seal.EscrowKey(k.Refund.Owner, k.Refund.Job)] = encode(e)
		}
	case *ledgerv1.Due_Penalty:
		q := k.Penalty
		if p := r.old.Penalty(q.Orchestrator, q.Worker, q.Job); p != nil {
			p.Due = r.ahead(p.Due)
			p.JailedUntil = r.ahead(p.JailedUntil)
			r.entries[seal.PenaltyKey(q.Orchestrator, q.Worker, q.Job)] = encode(p)
		}
	}
	return r.ahead(height)
}

// hasPredecessor reports whether an encoded genesis has that field, without decoding it.
func hasPredecessor(encoded []byte) bool {
	const predecessorField = 6
	for len(encoded) > 0 {
		field, _, n := protowire.ConsumeField(encoded)
		if n < 0 || field == predecessorField {
			return n > 0
		}
		encoded = encoded[n:]
	}
	return false
}

// checkPredecessor validates the inherited state of a genesis, and returns the stakes of the accounts that may be
// validators.
func checkPredecessor(g *ledgerv1.Genesis) (map[string]uint64, error) {
	p := g.Predecessor
	h, err := light.ParseHeader("", p.Header)
	switch {
	case err != nil || len(p.Genesis) != len(Hash{}) || len(g.Endowments) > 0:
		return nil, fmt.Errorf("%w: its predecessor is malformed, or it also has endowments", ErrGenesis)
	case h.ChainId == g.ChainId:
		return nil, fmt.Errorf("%w: it needs another chain id than its predecessor's %q, or old transactions would be valid", ErrGenesis, h.ChainId)
	}
	stakes := map[string]uint64{}
	supply := new(ledgerv1.Supply)
	var balances, staked uint64
	var last []byte
	for _, e := range p.Entries {
		if len(e.Key) != len(Hash{}) || bytes.Compare(last, e.Key) >= 0 || len(e.Value) == 0 || len(e.Value) > MaxEntryBytes {
			return nil, fmt.Errorf("%w: an inherited entry is malformed or not in order", ErrGenesis)
		}
		last = e.Key
		switch trieKey := Hash(e.Key); {
		case trieKey == seal.ParamsKey() || trieKey == seal.ValidatorsKey():
			return nil, fmt.Errorf("%w: it inherits parameters or validators", ErrGenesis)
		case trieKey == seal.SupplyKey():
			decode(e.Value, supply)
		case isAccount(trieKey, e.Value):
			a := decode(e.Value, new(ledgerv1.Account))
			if a.Tombstoned && slices.ContainsFunc(g.Validators, func(v *ledgerv1.Validator) bool { return bytes.Equal(v.GetKey(), a.Key) }) {
				return nil, fmt.Errorf("%w: validator %x has equivocated", ErrGenesis, a.Key)
			}
			stakes[string(a.Key)] = a.Stake
			addSaturating(&balances, a.Balance)
			addSaturating(&staked, a.Stake)
			for _, u := range a.Unbonding {
				addSaturating(&staked, u.Amount)
			}
		}
	}
	var total uint64
	for _, part := range []uint64{balances, staked, supply.Escrows, supply.Penalties, supply.Treasury, supply.Burned} {
		addSaturating(&total, part)
	}
	if total == 0 || total > MaxSupply || total != supply.Total || balances != supply.Balances || staked != supply.Stakes {
		return nil, fmt.Errorf("%w: the inherited money does not add up", ErrGenesis)
	}
	return stakes, nil
}

// inherit is like endow for the state of a predecessor.
func (s *State) inherit(p *ledgerv1.Predecessor) []trie.Change {
	changes := make([]trie.Change, 0, len(p.Entries)+2)
	for _, e := range p.Entries {
		trieKey := Hash(e.Key)
		changes = append(changes, trie.Change{Key: trieKey, Value: e.Value})
		switch {
		case trieKey == seal.SupplyKey():
			decode(e.Value, s.supply)
		case isAccount(trieKey, e.Value):
			s.numAccounts++
		}
	}
	return changes
}
