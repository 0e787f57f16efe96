package settlement

import (
	"context"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

const (
	maxRefereeTries   = 3           // failed attempts per job before its slash is dropped
	minRefereeBackoff = time.Second // first delay after ErrBudget or a failure; it doubles
	maxRefereeBackoff = 5 * time.Minute
)

// refereeLoop asks the referee to confirm pending slashes one at a time, oldest first, until ctx is
// done.
func (s *Settlement) refereeLoop(ctx context.Context) {
	tries := map[string]int{} // failed attempts for the oldest pending slash
	wait := time.Duration(0)
	for ctx.Err() == nil {
		switch s.askReferee(ctx, tries) {
		case resolved:
			wait = 0
		case nothingPending:
			wait = 0
			select {
			case <-s.wakeReferee:
			case <-ctx.Done():
			}
		case retryLater:
			wait = min(max(2*wait, minRefereeBackoff), maxRefereeBackoff)
			if ctxtime.Sleep(ctx, wait) != nil {
				return
			}
		}
	}
}

// refereeOutcome is the result of askReferee.
type refereeOutcome uint8

const (
	resolved refereeOutcome = iota
	nothingPending
	retryLater
)

// askReferee asks the referee about the oldest pending slash. It drops the slash if the referee
// repeatedly fails to compute the job.
func (s *Settlement) askReferee(ctx context.Context, tries map[string]int) refereeOutcome {
	s.mu.Lock()
	doubts := s.settler.Doubts(1)
	s.mu.Unlock()
	if len(doubts) == 0 {
		return nothingPending
	}
	job := doubts[0].Job
	asking, end := context.WithTimeout(ctx, s.config.RefereeTime)
	sum, err := s.config.Referee(asking, job)
	end()
	if ctx.Err() != nil {
		return retryLater
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		if errors.Is(err, ErrBudget) {
			return retryLater
		}
		n := tries[job] + 1
		clear(tries)
		tries[job] = n
		if n < maxRefereeTries {
			return retryLater
		}
		s.config.Logger.Info("dropping a slash because the referee cannot compute the job", "job", job, "error", err)
		sum = [32]byte{} // The zero checksum matches no verdict, so Confirm drops the slash.
	}
	clear(tries)
	s.settler.Confirm(job, sum)
	s.dirty = true
	s.updateQueueState()
	signal(s.wakeSender)
	return resolved
}
