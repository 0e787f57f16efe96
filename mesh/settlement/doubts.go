package settlement

import (
	"context"
	"errors"
	"time"
)

const (
	maxRefereeTries   = 3               // of the referee at one job
	minRefereeBackoff = time.Second     // pause when there is no budget, or a job failed; it doubles
	maxRefereeBackoff = 5 * time.Minute // at most
)

// refereeing asks the referee about one doubt at a time, the oldest first, until ctx ends.
func (s *Settlement) refereeLoop(ctx context.Context) {
	tries := map[string]int{} // of the oldest doubt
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
			sleep(ctx, wait)
		}
	}
}

// answer is what came of asking the referee.
type refereeOutcome uint8

const (
	resolved refereeOutcome = iota
	nothingPending
	retryLater
)

// inquire asks about the oldest doubt. Nobody is punished for a job that the referee cannot compute.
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
		s.config.Logger.Info("the referee gives up, nobody is punished", "job", job, "error", err)
		sum = [32]byte{} // the checksum of no job
	}
	clear(tries)
	s.settler.Confirm(job, sum)
	s.dirty = true
	s.updateQueueState()
	signal(s.wakeSender)
	return resolved
}
