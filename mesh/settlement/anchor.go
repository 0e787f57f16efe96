package settlement

import (
	"crypto/ed25519"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
)

// anchorState tracks the anchoring of the log's checkpoints on the ledger.
type anchorState struct {
	next    time.Time // when to fetch the next checkpoint
	size    uint64    // size of the last checkpoint passed to the settler
	pending bool      // that checkpoint has not been sealed yet
	err     error     // why the log cannot be anchored, or nil
}

// anchorIfDue verifies the log against its anchor on the ledger and queues its newest checkpoint if
// the log has grown.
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

// anchorNewest queues the newest checkpoint. While there is no checkpoint or the account lacks
// funds, it retries at least once a second.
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

// queueAnchor passes a checkpoint to the settler if it is larger than the anchored one. The caller
// MUST have called verifyAnchor, because a conflicting checkpoint would be evidence of equivocation
// against the orchestrator's own key.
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
