// Package settle turns the job events in an orchestrator's log into ledger transactions: escrows,
// payments, slashes and refunds. Each such operation is a ledgerv1.Deed.
//
// It guarantees that each result is paid once. The same facts and blocks, applied to the same
// saved state (a checkpoint made by Encode), produce the same transactions; a transaction is
// replaced only when the old one can no longer be executed; and a payment that the ledger reports
// as already made counts as made. The package does not compute verdicts, sign or send. It trusts
// the workers' signatures (attestations) in the log, which the worker gateway has verified, unless
// ledger.Check rejects them.
//
// If the ledger's rules allow it, jobs are paid in ranges of the log, except those that have an escrow
// or a slash. Every result then has a number, and the ledger has the set of those that are resolved. One
// rule covers lost states, old states and restored backups: a result is paid unless that set has it.
//
// The caller MUST follow this order:
//
//   - To send, call Seal, store the result of Encode, and only then sign and submit.
//   - Call Release before Seal, and Spill regularly.
//   - Call StartRanges when the ledger's rules allow it. From then on, call Observe and StoreVerdicts
//     before Seal.
//   - Pass every gap of the log to HearGap, and drop no job for which Needs returns true.
//   - Pass every block to Committed in order.
//   - After a restart, call Decode, resume the log after Position, and resubmit the transactions
//     that Sent returns.
//   - Call Fence after New or Decode unless the log is empty, and CaughtUp when the log is read.
//   - Give a new Settler the chain's height with Committed(height, nil) before the first Seal.
//
// A checkpoint older than the chain's evidence_blocks must not be used, because the ledger has by
// then deleted the records of the jobs that were paid alone. That does not apply once the sender's
// cursor is complete.
package settle

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/bits"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/events"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Errors returned by New and Decode.
var (
	ErrConfig     = errors.New("invalid settlement configuration")
	ErrCheckpoint = errors.New("settlement checkpoint is corrupt")
)

// Limits on the Settler's state and retries.
const (
	MaxSent   = 64     // transactions in flight
	MaxDoubts = 10_000 // slashes awaiting the referee; the oldest is dropped first
	maxDelay  = 1_000  // longest backoff after a lack of funds, in blocks
	maxTries  = 20     // attempts at a payment that exceeds its escrow
)

// million is 100 % in parts per million.
const million = 1_000_000

// Schedule is an operator's price list. All amounts are in micro-units.
type Schedule struct {
	PerMegafuel uint64 // price per million units of fuel; the total is rounded up
	Least       uint64 // minimum price per replica; 0 means 1
	Most        uint64 // maximum price per replica; 0 means ledger.MaxSupply
}

// Price returns the base price of one agreeing replica that used the given fuel, before the stake
// bonus.
func (s Schedule) Price(fuel uint64) uint64 {
	most := s.Most
	if most == 0 || most > ledger.MaxSupply {
		most = ledger.MaxSupply
	}
	hi, lo := bits.Mul64(fuel, s.PerMegafuel)
	lo, carry := bits.Add64(lo, million-1, 0)
	price := most
	if hi += carry; hi < million {
		price, _ = bits.Div64(hi, lo, million)
	}
	return min(max(price, s.Least, 1), most)
}

// Config configures a Settler.
type Config struct {
	Chain  string
	Sender []byte // the orchestrator's Ed25519 public key
	Prices Schedule
	// Ahead makes the Settler open an escrow when a job is submitted, so that workers can see that
	// it is funded. The surplus is returned later. Otherwise escrow and payment are in one
	// transaction, and no refunds are needed.
	Ahead bool
	// BonusPpm is the chain's stake_bonus_ppm. Escrows must cover the maximum bonus.
	BonusPpm uint64
	// SlashOnQuorum is the chain's slash_on_quorum. If it is set, slashes need no confirmation by
	// the referee.
	SlashOnQuorum bool
	// Life is the maximum number of blocks for which a transaction is valid; it is valid for at
	// least half as many. 0 means 100. Life must not exceed the chain's window_blocks.
	Life uint64
	// Settled, if set, reports whether the ledger has paid a job of this sender. A Settler that reads its
	// log again, as after a restore, then skips that payment. Otherwise it learns of each one from a
	// failed transaction, which costs a fee.
	Settled func(job string) bool
	// Settlement, if set, describes the payment of a job for which Settled is true, and otherwise returns nil.
	// Without it, results that are computed again after a restore are not paid.
	Settlement func(job string) *Settlement
	// Transferred, if set, reports whether this sender has opened an escrow with the given name, in a block
	// that follows the given time. The name begins with LockPrefix.
	Transferred func(lock string, afterUs int64) bool
	// Resolved returns the ledger's current set of this sender's resolved results. StartRanges needs it.
	Resolved func() *ledger.Resolved
	// Escrow, if set, returns the amount of this sender's escrow for a job on the ledger, or 0.
	Escrow func(job string) uint64
	// Affordable, if set, reports whether the sender's balance covers some escrows and a part of a range,
	// which may be nil. Payments from existing escrows do not wait for operations that it does not cover.
	Affordable func(escrows uint64, part *ledgerv1.RangeSettlement) bool
}

// Validate returns an error that wraps ErrConfig if c is invalid.
func (c Config) Validate() error {
	switch {
	case c.Chain == "":
		return fmt.Errorf("%w: the chain ID is empty", ErrConfig)
	case len(c.Sender) != ed25519.PublicKeySize:
		return fmt.Errorf("%w: the sender's key has %d bytes, want 32", ErrConfig, len(c.Sender))
	case c.Life == 1 || c.Life > 1<<32:
		return fmt.Errorf("%w: transaction lifetime is %d blocks, want 2 to 2^32", ErrConfig, c.Life)
	case c.BonusPpm > 1<<32:
		return fmt.Errorf("%w: stake bonus of %d ppm is too large", ErrConfig, c.BonusPpm)
	}
	return nil
}

// Settler holds the settlement state of one orchestrator. It is not safe for concurrent use.
type Settler struct {
	config Config
	jobs   map[string]*ledgerv1.PendingJob
	state  *ledgerv1.SettlerState // everything except the open jobs

	pipelines map[string]*ledgerv1.HeldPipeline // an index of state.Pipelines
	payees    map[string]*ledgerv1.PendingPayee // an index of state.Ranges.Open.Payees
}

// New returns an empty Settler, positioned at the start of the log.
func New(c Config) (*Settler, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if c.Life == 0 {
		c.Life = 100
	}
	return &Settler{
		config:    c,
		jobs:      map[string]*ledgerv1.PendingJob{},
		state:     new(ledgerv1.SettlerState),
		pipelines: map[string]*ledgerv1.HeldPipeline{},
		payees:    map[string]*ledgerv1.PendingPayee{},
	}, nil
}

// Decode restores a Settler from a checkpoint made by Encode.
func Decode(c Config, checkpoint []byte) (*Settler, error) {
	s, err := New(c)
	if err != nil {
		return nil, err
	}
	if err := proto.Unmarshal(checkpoint, s.state); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCheckpoint, err)
	}
	if !validState(s.state) || !s.indexPayees() {
		return nil, fmt.Errorf("%w: a digest or a key is missing", ErrCheckpoint)
	}
	for _, j := range s.state.Jobs {
		s.jobs[j.Id] = j
	}
	s.state.Jobs = nil
	for _, p := range s.state.Pipelines {
		s.pipelines[p.Id] = p
	}
	return s, nil
}

// validState reports whether a decoded checkpoint satisfies the invariants that this package relies
// on, such as the lengths of digests.
func validState(state *ledgerv1.SettlerState) bool {
	validResult := func(r *ledgerv1.Result) bool {
		return len(r.GetAttestation()) == 0 || len(r.Output) == sha256.Size
	}
	validOperation := func(d *ledgerv1.Deed) bool {
		dec := d.GetDecision()
		return dec == nil || len(dec.Module) == sha256.Size && len(dec.Input) == sha256.Size && len(dec.Checksum) == sha256.Size &&
			!slices.ContainsFunc(slices.Concat(dec.Agreeing, dec.Contradicted), func(r *ledgerv1.Result) bool { return len(r.GetOutput()) != sha256.Size })
	}
	if len(state.DroppedResults)%len(resultKey{}) != 0 {
		return false
	}
	ops := slices.Concat(state.Queue, state.Doubts)
	for _, t := range state.Sent {
		ops = append(ops, t.Deeds...)
	}
	for _, p := range state.Pipelines {
		if !validPipeline(p) {
			return false
		}
		ops = append(ops, p.Payments...)
	}
	for _, d := range ops {
		if !validOperation(d) || d.Then != nil && (!validOperation(d.Then) || d.Then.Then != nil) {
			return false
		}
	}
	for _, d := range state.Doubts {
		if d.Decision == nil {
			return false
		}
	}
	for _, j := range state.Jobs {
		if len(j.Module) != sha256.Size || len(j.Input) != sha256.Size {
			return false
		}
		if slices.ContainsFunc(j.Slots, func(slot *ledgerv1.PendingSlot) bool { return slot.GetResult() == nil || !validResult(slot.Result) }) {
			return false
		}
	}
	return true
}

// Encode returns a checkpoint of the Settler's state, from which Decode restores it. The encoding
// is deterministic.
func (s *Settler) Encode() ([]byte, error) {
	whole := proto.CloneOf(s.state)
	whole.Jobs = s.sortedJobs()
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(whole)
	if err != nil {
		return nil, fmt.Errorf("settlement checkpoint: %w", err)
	}
	return b, nil
}

// Position returns the log position up to which all facts have been applied.
func (s *Settler) Position() events.Position { return events.Position(s.state.Position) }

// Height returns the height of the last block passed to Committed.
func (s *Settler) Height() uint64 { return s.state.Height }

// Open returns the numbers of undecided jobs, queued operations and in-flight transactions.
func (s *Settler) Open() (jobs, waiting, sent int) {
	return len(s.jobs), len(s.state.Queue), len(s.state.Sent)
}

// Counts returns the numbers of paid jobs, of operations that the ledger rejected permanently, and
// of verified jobs that could not be paid, for example because too few of their results have an
// attestation.
func (s *Settler) Counts() (paid, refused, unpaid uint64) {
	return s.state.Paid, s.state.Refused, s.state.Unpaid
}
