package settlement

import (
	"crypto/ed25519"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
)

// anchoring is what is known of anchors that are asked for.
type anchorState struct {
	next    time.Time // when to ask for a checkpoint
	size    uint64    // of the last log checkpoint that was handed to the book
	pending bool      // it has not been sealed yet
	err     error     // why the log is not anchored; nil: it is, or will be
}

// anchorIfDue holds the log against its anchor, and has its newest checkpoint anchored if it has grown.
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
		s.config.Logger.Error("the log is not anchored", "error", err)
	}
}

// anchorNewest has the newest checkpoint anchored. Until there is one, or money for it, it is looked for more often.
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

// follows holds the log against what the ledger has anchored of it.
func (s *Settlement) verifyAnchor() error {
	a := s.config.Ledger.State().Anchor(s.settlerConfig.Sender)
	if a == nil {
		return nil
	}
	if err := s.config.Hold(a.Size, [32]byte(a.Root)); err != nil {
		return fmt.Errorf("%w: %w. Bring back the newest copy of the data folder; if it is lost, begin a new folder with a new key", ErrAnchor, err)
	}
	return nil
}

// anchorTo hands a checkpoint to the book. The log MUST follow its anchor: another checkpoint would be evidence against the
// own key.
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
		return fmt.Errorf("%w: it is named %q, the anchored one %q", ErrAnchor, head.Origin, a.Origin)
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
