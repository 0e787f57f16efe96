package assignment

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// The replicas of a job share the upload of a large output, so the requests for its blocks show a worker whether another
// has the same. A worker that could sign again could try out its guesses. The gateway therefore announces a result to
// the slot before it requests any block, and the slot refuses every other result of that attempt.

var (
	// ErrSecondResult refuses a result whose attempt has announced another.
	ErrSecondResult = errors.New("the worker has signed two different results")
	// ErrCannotAnnounce refuses an announcement while a cluster has members that would ignore it.
	ErrCannotAnnounce = fmt.Errorf("the announcement of a result: %w", declare.ErrUpgrading)
)

// announceResult binds an attempt that may still return a result. It may be repeated.
func (s State) announceResult(c *eventv1.AnnounceResult) (actors.Decision, error) {
	attempt := s.openAttempt(c.Token)
	switch {
	case len(c.Commitment) != sha256.Size:
		return actors.Decision{}, malformed("commitment: want %d bytes, got %d", sha256.Size, len(c.Commitment))
	case attempt == nil:
		return actors.Decision{}, s.checkToken(c.Token)
	case s.announcementOf(attempt) != nil:
		return actors.Decision{}, s.checkCommitment(attempt, c.Commitment)
	}
	return decideFact(&eventv1.ResultAnnounced{Attempt: attempt.Attempt, Commitment: c.Commitment}), nil
}

// openAttempt returns the attempt with a token if it is in flight or has lapsed, and otherwise nil.
func (s *State) openAttempt(token uint64) *eventv1.AssignmentDispatched {
	if s.InFlight() && token == s.Token {
		return s.current
	}
	i := slices.IndexFunc(s.lapsed, func(a *eventv1.AssignmentDispatched) bool { return a.Token == token })
	if i < 0 || Done(*s) {
		return nil
	}
	return s.lapsed[i]
}

func (s *State) announcementOf(attempt *eventv1.AssignmentDispatched) *eventv1.ResultAnnounced {
	for _, f := range s.announced {
		if f.Attempt == attempt.GetAttempt() {
			return f
		}
	}
	return nil
}

// checkCommitment returns an error if an attempt has announced a result with another commitment.
func (s *State) checkCommitment(attempt *eventv1.AssignmentDispatched, commitment []byte) error {
	if f := s.announcementOf(attempt); f != nil && !bytes.Equal(f.Commitment, commitment) {
		return ErrSecondResult
	}
	return nil
}

// applyAnnounced also forgets the announcements of the attempts that can no longer return a result.
func (s *State) applyAnnounced(f *eventv1.ResultAnnounced) {
	announced := []*eventv1.ResultAnnounced{f} // An older State may still use the previous slice.
	for _, attempt := range append(slices.Clip(s.lapsed), s.current) {
		if earlier := s.announcementOf(attempt); earlier != nil {
			announced = append(announced, earlier)
		}
	}
	s.announced = announced
}
