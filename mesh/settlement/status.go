package settlement

import (
	"cmp"
	"time"

	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events"
)

// Poverty describes a shortfall of funds in the paying account.
type Poverty struct {
	Needed  uint64 // micro-units required for the next transaction
	Balance uint64
	Since   time.Time
}

// Refused describes an operation that the ledger has rejected permanently.
type Refused struct {
	settle.Refusal
	Height uint64 // height at which the rejection was seen
	At     time.Time
}

// Status is a snapshot of a Settlement's progress and health.
type Status struct {
	Position events.Position // log position up to which records were processed
	Height   uint64          // height of the last block processed
	Behind   uint64          // committed blocks not yet processed
	Lag      time.Duration   // age of the last record when it was processed

	Paid    uint64 // jobs paid
	Refused uint64 // operations rejected permanently
	Unpaid  uint64 // verified jobs that could not be paid, such as those without enough attestations
	Passed  uint64 // records skipped as older than the ledger's settlement records or Config.Since
	// jobs that count as paid although the ledger does not show that; see settle.Settler.Uncertain
	Uncertain uint64

	Held      int    // payments for pipelines with a bound that are not yet queued
	Forfeited uint64 // results in such pipelines that were not paid because their workers were distrusted

	Open    int // undecided jobs
	Waiting int // queued operations that are not yet in a transaction, and jobs in unpaid ranges or in the backlog
	Sent    int // transactions that are not yet in a block
	Doubts  int // slashes that await the referee

	// settlement started without a state file, and waits for a recent block before it processes
	// older records
	Stale       bool
	LastRefusal *Refused // nil if there was none since Open
	Poor        *Poverty // nil if the account has enough funds
	Anchored    uint64   // size of the event log at the last checkpoint recorded on the ledger
	Unanchored  error    // why anchoring fails (ErrAnchor or an error from Config.Checkpoint), or nil

	Stored    time.Time     // when the state file was last written
	Bytes     int           // size of the state file
	Worked    time.Duration // CPU time used since Open
	Err       error         // last error of a submit, a write, a read of held payments or a gap; cleared by a success
	Failed    error         // the error that ended Run, or nil
	Resubmits uint64        // resubmissions since Open
}

// Status returns the current status.
func (s *Settlement) Status() Status {
	state := s.config.Ledger.State()
	s.mu.Lock()
	defer s.mu.Unlock()
	out := Status{
		Position: s.settler.Position(), Height: s.settler.Height(), Lag: s.lag, Passed: s.header.skipped, Stale: s.stale,
		Doubts: len(s.settler.Doubts(settle.MaxDoubts)), LastRefusal: s.refusal, Poor: s.shortfall,
		Anchored: state.Anchor(s.settlerConfig.Sender).GetSize(), Unanchored: s.anchor.err,
		Stored: s.stored.at, Bytes: s.stored.bytes, Worked: s.pace.total(), Err: cmp.Or(s.gapErr, s.lastErr, s.pageErr, s.verdictErr), Failed: s.failed, Resubmits: s.resubmits,
	}
	out.Paid, out.Refused, out.Unpaid = s.settler.Counts()
	out.Uncertain = s.settler.Uncertain()
	out.Held, out.Forfeited = s.settler.Held()
	out.Open, out.Waiting, out.Sent = s.settler.Open()
	ranges := s.settler.Ranges()
	out.Waiting += int(ranges.Open+ranges.Closed) + s.settler.Backlog()
	if h := state.Height(); h > out.Height {
		out.Behind = h - out.Height
	}
	return out
}
