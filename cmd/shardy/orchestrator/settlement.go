package orchestrator

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/mesh/node"
	"github.com/shardy-network/orchestrator/mesh/settlement"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// openSettlement starts the projection that turns verdicts into payments and slashes, if settlement
// is enabled.
func (l *sharedLedger) openSettlement(ctx context.Context, _ events.Position) (projections.Projection, error) {
	c := l.cfg.Mesh
	if c == nil || c.Observe {
		return nil, nil
	}
	s, err := settlement.Open(ctx, settlement.Config{
		Key:          l.storage.key,
		Ledger:       settlement.On(l.node.Chain(), l.node),
		Log:          l.storage.sinceBeginning(l.storage.log),
		Owns:         rooms.Owns,
		Streams:      l.storage.history(),
		File:         l.meshDir("settlement"),
		Prices:       c.Prices,
		Ahead:        c.Ahead,
		AwaitsBlock:  l.node.AwaitsBlock,
		Referee:      l.recompute,
		Checkpoint:   l.latestCheckpoint,
		Hold:         l.checkAnchor,
		AnchorEvery:  c.AnchorEvery,
		Share:        c.Share,
		KeepVerdicts: c.KeepVerdicts,
		VerdictAge:   l.cfg.History.Keep,
		Logger:       l.cfg.Logger,
		LogCopied:    l.storage.move.State == storage.Arrived,
		Since:        l.settledSince(),
	})
	if err != nil {
		return nil, err
	}
	l.settlement = s
	l.closers.add(s.Close)
	l.closers.run(func(work context.Context) {
		if err := s.Run(work); err != nil {
			l.cfg.Logger.Error("settlement has stopped; jobs are not affected", "error", err)
		}
	})
	return s, nil
}

// settledSince returns the time before which a verdict may have been paid on a predecessor of the chain that has
// forgotten it, or the zero time.
func (l *sharedLedger) settledSince() time.Time {
	us := l.node.Chain().Predecessor().GetSettledSinceUs()
	if us == 0 {
		return time.Time{}
	}
	return time.UnixMicro(us).Add(time.Minute) // The mesh tolerates clocks that differ by this much.
}

// checkAnchor returns an error unless the log's Merkle tree had the given root at the given size.
// Settlement calls it with the checkpoint that is recorded (anchored) on the ledger.
func (l *sharedLedger) checkAnchor(size uint64, root [32]byte) error {
	if size > transparency.MaxSize {
		return transparency.ErrAhead
	}
	if a := l.node.Chain().State().Anchor(l.storage.key.Public().(ed25519.PublicKey)); a != nil &&
		a.Origin != l.views.tree.Origin() {
		return nil // The anchor is of another tree. Settlement replaces it after a restore, or reports that.
	}
	ctx, cancel := context.WithTimeout(context.Background(), checkAnchorTimeout)
	defer cancel()
	return l.views.tree.Hold(ctx, int64(size), root)
}

// checkAnchorTimeout limits how long checkAnchor may take. The check can be slow if parts of the
// Merkle tree have to be rebuilt from the log.
const checkAnchorTimeout = time.Minute

// latestCheckpoint returns the log's latest signed checkpoint, or nil if none has been signed. It
// also returns nil while the ledger node is catching up with the chain, because a missing block may
// record an earlier checkpoint that contradicts this one.
func (l *sharedLedger) latestCheckpoint() ([]byte, error) {
	if l.catchingUp() {
		return nil, nil
	}
	signed, err := l.views.tree.Latest()
	if errors.Is(err, transparency.ErrNone) {
		return nil, nil
	}
	return signed, err
}

// catchingUp reports whether the ledger node may lack committed blocks.
func (l *sharedLedger) catchingUp() bool {
	s := l.node.Status()
	return s.Sync.Phase == node.Asking || s.Sync.Phase == node.Behind && s.Heard > s.Height
}

// errNotComputed reports that the referee cannot compute a job at the moment.
var errNotComputed = errors.New("not computed")

// recompute has the referee compute a job again and returns the checksum of the result. Settlement
// needs this confirmation before it slashes a worker.
func (l *sharedLedger) recompute(ctx context.Context, job string) (sum [32]byte, err error) {
	r := l.referee.Load()
	if r == nil {
		return sum, settlement.ErrBudget // The referee does not exist until the actor host is built.
	}
	spec, err := l.storage.specOf(ctx, job)
	if err != nil {
		return sum, err
	}
	switch ruling := r.Run(ctx, spec, false); ruling.Outcome {
	case eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED:
		return proof.Checksum(ruling.Status, ruling.Fuel, [32]byte(ruling.Output.Sha256)), nil
	case eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET:
		return sum, settlement.ErrBudget
	default:
		return sum, fmt.Errorf("%w: %s", errNotComputed, ruling.Detail)
	}
}

// specOf reads a job's spec from the first event of its stream.
func (s *stores) specOf(ctx context.Context, job string) (*eventv1.JobSpec, error) {
	stream := actors.Address{Room: actors.JobType, ID: job}.Stream()
	first, err := logread.Required(s.log, stream).FirstFact(ctx)
	if err != nil {
		return nil, err
	}
	if submitted, ok := first.Fact.(*eventv1.JobSubmitted); ok {
		return submitted.Spec, nil
	}
	return nil, fmt.Errorf("%w: %s does not begin with its submission", events.ErrNotFound, stream)
}

// settlementStatus reports the progress of settlement for the API.
func (l *sharedLedger) settlementStatus() *operatorv1.SettlementStatus {
	s := l.settlement.Status()
	out := &operatorv1.SettlementStatus{
		Position:   uint64(s.Position),
		LogHead:    uint64(max(l.views.knownHead(), s.Position)),
		Paid:       s.Paid,
		Refused:    s.Refused,
		Unpaid:     s.Unpaid,
		Open:       count(s.Open),
		Waiting:    count(s.Waiting),
		Sent:       count(s.Sent),
		Doubts:     count(s.Doubts),
		Held:       count(s.Held),
		Forfeited:  s.Forfeited,
		Passed:     s.Passed,
		Uncertain:  s.Uncertain,
		Anchored:   s.Anchored,
		Trouble:    settlementTrouble(s),
		LagSeconds: l.views.lag(l.settlement.Name()).Seconds(),
	}
	if s.Unanchored != nil {
		out.Unanchored = s.Unanchored.Error()
	}
	if r := s.LastRefusal; r != nil {
		operation := r.Kind.String()
		if r.Job != "" {
			operation += " of job " + r.Job
		}
		out.LastRefusal = fmt.Sprintf("%s at block %d: %s", operation, r.Height, r.Code)
	}
	return out
}

// settlementTrouble explains why payments are delayed or have stopped. It returns "" if they are
// not.
func settlementTrouble(s settlement.Status) string {
	switch {
	case s.Failed != nil:
		return s.Failed.Error()
	case s.Poor != nil:
		return fmt.Sprintf("the account has %d micro-units, the next payment needs %d", s.Poor.Balance, s.Poor.Needed)
	case s.Stale:
		return "settlement started with empty state and is waiting for a new block"
	case s.Err != nil:
		return s.Err.Error()
	}
	return ""
}

// knownHead returns the highest log position that any projection has seen. It does not query the
// log.
func (v *views) knownHead() (head events.Position) {
	for _, s := range v.runner.Status() {
		head = max(head, s.Head, s.Position)
	}
	return head
}
