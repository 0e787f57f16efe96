package settlement

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/projections/transparency"
)

var errAnchorRules = errors.New("a restored log can be anchored only under version 2 of the ledger's rules. " +
	"Payments continue, and anchoring resumes when a quorum has approved the switch; see shardy ledger rules")

// anchorState tracks anchoring, which records signed checkpoints of the event log on the ledger.
type anchorState struct {
	next    time.Time // when to fetch the next checkpoint
	size    uint64    // log size of the last checkpoint passed to Settler.Anchor
	pending bool      // that checkpoint is not yet in a transaction
	err     error     // why the log cannot be anchored, or nil
}

// anchorIfDue runs once per Config.AnchorEvery. It verifies the event log against the checkpoint
// recorded on the ledger and, if the log has grown, queues the newest checkpoint to be recorded.
func (s *Settlement) anchorIfDue() {
	if s.config.Checkpoint == nil {
		return
	}
	s.mu.Lock()
	due := !s.now().Before(s.anchor.next)
	if due {
		s.anchor.next = s.now().Add(s.config.AnchorEvery)
	}
	s.mu.Unlock()
	if !due {
		return
	}
	defer s.pace.startWork()()
	err := s.verifyAnchor()
	if err == nil {
		err = s.anchorNewest()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.anchor.err
	s.anchor.err = err
	switch {
	case errors.Is(err, errAnchorRules):
		if !errors.Is(before, errAnchorRules) { // Only the validators can end this state, so one message is enough.
			s.config.Logger.Warn("the restored log is not anchored yet", "reason", err)
		}
	case err != nil && s.shouldLog("anchor"):
		s.config.Logger.Error("cannot anchor the log on the ledger", "error", err)
	}
}

// anchorNewest queues the event log's newest checkpoint to be recorded on the ledger. If there is
// no checkpoint yet or the account lacks funds, it schedules another attempt within a second.
func (s *Settlement) anchorNewest() error {
	signed, err := s.config.Checkpoint()
	if err != nil {
		return err
	}
	s.mu.Lock()
	wait := len(signed) == 0 || s.shortfall != nil
	if wait {
		s.anchor.next = s.now().Add(min(s.config.AnchorEvery, time.Second))
	}
	s.mu.Unlock()
	if wait {
		return nil
	}
	return s.queueAnchor(signed)
}

// verifyAnchor checks that the local log extends the checkpoint anchored on the ledger.
func (s *Settlement) verifyAnchor() error {
	a := s.config.Ledger.State().Anchor(s.settlerConfig.Sender)
	if a == nil {
		return nil
	}
	if err := s.config.Hold(a.Size, [32]byte(a.Root)); err != nil {
		return fmt.Errorf("%w: %w. Restore the newest copy of the data directory; if it is lost, start a new directory with a new key", ErrAnchor, err)
	}
	return nil
}

// queueAnchor passes a checkpoint to the Settler if it covers more of the log than the one on the
// ledger. The caller MUST have called verifyAnchor, because a conflicting checkpoint would be
// evidence of equivocation against the orchestrator's own key.
func (s *Settlement) queueAnchor(signed []byte) error {
	head, err := checkpoint.Open(signed, s.key().Public().(ed25519.PublicKey))
	if err != nil {
		return err
	}
	size := uint64(head.Size)
	state := s.config.Ledger.State()
	a := state.Anchor(s.settlerConfig.Sender)
	var predecessor string
	switch {
	case a == nil:
	case a.Origin == head.Origin && size <= a.Size:
		return nil
	case a.Origin == head.Origin:
	case a.Predecessor == head.Origin:
		return fmt.Errorf("%w: a log that was restored from this one has replaced it. Run only one of the two", ErrAnchor)
	case !transparency.IsRestoredOrigin(head.Origin):
		return fmt.Errorf("%w: the log's origin is %q, but the anchor's is %q", ErrAnchor, head.Origin, a.Origin)
	case state.Rules() < ledger.RulesPerWorker:
		return errAnchorRules
	default:
		predecessor = a.Origin
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if size <= s.anchor.size {
		return nil
	}
	s.settler.AnchorAfter(predecessor, signed)
	s.anchor.size, s.anchor.pending = size, true
	return nil
}
