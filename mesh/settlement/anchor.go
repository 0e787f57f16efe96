package settlement

import (
	"crypto/ed25519"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
)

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
	s.anchor.err = err
	if err != nil && s.shouldLog("anchor") {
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
	a := s.config.Ledger.State().Anchor(s.settlerConfig.Sender)
	switch {
	case a == nil:
	case a.Origin != head.Origin:
		return fmt.Errorf("%w: the log's origin is %q, but the anchor's is %q", ErrAnchor, head.Origin, a.Origin)
	case size <= a.Size:
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if size <= s.anchor.size {
		return nil
	}
	s.settler.Anchor(signed)
	s.anchor.size, s.anchor.pending = size, true
	return nil
}
