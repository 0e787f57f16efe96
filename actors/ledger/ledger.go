// Package ledger is the replicated state machine that orchestrators agree on. It holds balances and
// stakes, pays workers for verified jobs, and slashes stake on signed evidence.
//
// It guarantees that the same blocks produce the same state and receipts on every machine; that
// balances, stakes, escrows, penalties held for appeal, the treasury and burned money always add up
// to the supply at genesis; and that no input makes it panic, overflow or halt. Ordering
// transactions, storing blocks and reading the clock are left to the caller.
//
// A transaction is processed in two steps. Check validates the bytes alone (size, structure and
// every signature); it needs to run only once, and can run anywhere and in parallel. Execute
// applies checked transactions in order and returns a Receipt for each. A failed transaction only
// pays its fee and leaves a marker against replay. A transaction that is a replay, has expired or
// expires too far in the future changes nothing at all; otherwise a third party could drain the
// sender's balance by resubmitting it.
//
// The less obvious rules are these:
//
//   - Only a validator can slash, and only a validator's payments change reputations. An
//     attestation (a worker's signature on its result) does not name an orchestrator, so otherwise
//     anyone who has read one could outvote it with two keys of their own.
//   - An attestation is slashed at most once, regardless of the reporter, and the record of that is
//     permanent. An attestation carries no height, so it never expires as evidence.
//   - A key that equivocates is tombstoned (banned permanently) and is not slashed for further
//     equivocations. The penalty is taken immediately: half is burned and half goes to the
//     treasury. The reporter gets nothing, because a reward would make it cheap to report oneself.
//   - State changes that are scheduled for a later height, such as refunds, are stored in pages. A
//     block runs at most MaxDuePages pages and leaves the rest to the next block, so that an
//     attacker cannot make one block expensive by scheduling everything for it.
//   - A range settlement carries no attestations, so the validators do not check that its payees have
//     worked. The sender spends its own money, and its verdicts are evidence against it (see package
//     claim). A slash still requires a settlement of its job alone, with the attestations.
//   - A validator cannot unstake below the minimum stake until it has left the validator set.
package ledger

import (
	"crypto/sha256"
	"errors"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/ledger/trie"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Hash is a SHA-256 digest.
type Hash = [sha256.Size]byte

// Limits on untrusted input.
const (
	MaxTransactionBytes  = 64 << 10  // size of an encoded SignedTransaction
	MaxActions           = 64        // actions per transaction
	MaxBlockTransactions = 2048      // transactions per block
	MaxBlockBytes        = 2 << 20   // total size of a block's transactions; any single one fits
	MaxGenesisBytes      = 16 << 20  // size of an encoded Genesis without a predecessor
	MaxJobBytes          = 128       // length of a job ID
	MaxResults           = 32        // agreeing or contradicted results per decision
	MaxNoteBytes         = 1 << 10   // size of a signed log checkpoint
	MaxUnbonding         = 32        // unbonding entries per account
	MaxDuePages          = 64        // pages run per block, each of up to 256 scheduled state changes
	MaxSupply            = 1<<62 - 1 // in micro-units; adding two amounts cannot overflow
	MaxHeight            = 1<<62 - 1
	duesPerPage          = 256
)

// FirstReputation is the reputation of a new account, in parts per million.
const FirstReputation = 500_000

// Errors for invalid input. A valid transaction that fails against the state is reported with a
// ReceiptCode instead.
var (
	ErrMalformed = errors.New("malformed transaction")
	ErrTooLarge  = errors.New("transaction is too large")
	ErrSignature = errors.New("transaction is not signed by its sender")
	ErrChain     = errors.New("transaction is for another chain")
	ErrEvidence  = errors.New("evidence has an invalid signature")
	ErrRules     = errors.New("transaction is not allowed by the ledger's current rules")
	ErrGenesis   = errors.New("invalid genesis")
	ErrParams    = errors.New("invalid ledger parameters")
	ErrBlock     = errors.New("invalid next block")
	ErrSnapshot  = errors.New("snapshot does not match the state of its block")
)

// State is the ledger's state after a block. It is immutable and safe for concurrent use: executing
// a block returns a new State. Callers MUST NOT modify the values that its methods return. The zero
// State is not usable.
type State struct {
	chain       string
	genesis     Hash // SHA-256 of the encoded genesis; see WithGenesis
	height      uint64
	head        Hash  // hash of the last block's header
	timeUs      int64 // time of the last block, in Unix microseconds
	trie        trie.Trie
	numAccounts uint64 // number of accounts; accounts are never deleted

	// Decoded copies of the trie entries that nearly every block reads.
	params     *ledgerv1.Params
	validators *ledgerv1.ValidatorSet
	supply     *ledgerv1.Supply
	rules      Rules
}

// Chain returns the chain ID.
func (s State) Chain() string { return s.chain }

// Genesis returns the SHA-256 of the encoded genesis, or zero if it is unknown; see WithGenesis.
func (s State) Genesis() Hash { return s.genesis }

// Height returns the height of the last block.
func (s State) Height() uint64 { return s.height }

// Head returns the hash of the last block's header.
func (s State) Head() Hash { return s.head }

// TimeUs returns the time in the last block's header, in Unix microseconds.
func (s State) TimeUs() int64 { return s.timeUs }

// Root returns the Merkle root of the state.
func (s State) Root() Hash { return s.trie.Root() }

// Params returns the chain's parameters.
func (s State) Params() *ledgerv1.Params { return s.params }

// Validators returns the validator set that must certify the next block.
func (s State) Validators() *ledgerv1.ValidatorSet { return s.validators }

// Supply returns the money supply by category.
func (s State) Supply() *ledgerv1.Supply { return s.supply }

// Len returns the number of entries in the state.
func (s State) Len() int { return s.trie.Len() }

// Account returns the account of a public key. If there is none, it returns an empty account with
// FirstReputation, and known is false.
func (s State) Account(key []byte) (a *ledgerv1.Account, known bool) {
	if v := s.trie.Get(seal.AccountKey(key)); v != nil {
		return decode(v, new(ledgerv1.Account)), true
	}
	return newAccount(key), false
}

// Escrow returns the escrow that owner opened for a job, or nil.
func (s State) Escrow(owner []byte, job string) *ledgerv1.Escrow {
	return lookup[ledgerv1.Escrow](s, seal.EscrowKey(owner, job))
}

// Settled returns the record of an orchestrator's settlement of a job, or nil if there is none or
// it has expired. A job that was paid in a range has no record.
func (s State) Settled(orchestrator []byte, job string) *ledgerv1.Settled {
	return decodeSettled(s.trie.Get(seal.SettledKey(orchestrator, job)))
}

// Penalty returns a penalty that is still frozen (open to appeal), or nil.
func (s State) Penalty(orchestrator, worker []byte, job string) *ledgerv1.Penalty {
	return lookup[ledgerv1.Penalty](s, seal.PenaltyKey(orchestrator, worker, job))
}

// Anchor returns the last log checkpoint of an orchestrator, or nil.
func (s State) Anchor(orchestrator []byte) *ledgerv1.Anchor {
	return lookup[ledgerv1.Anchor](s, seal.AnchorKey(orchestrator))
}

// Executed reports whether the transaction was executed in a block. The record is deleted when the
// transaction expires.
func (s State) Executed(id Hash) bool { return s.trie.Get(seal.TransactionKey(id)) != nil }

// Prove returns a Merkle proof of the value at a trie key, or of its absence. Package seal defines
// the keys.
func (s State) Prove(trieKey Hash) *ledgerv1.TrieProof { return s.trie.Prove(trieKey) }
