package settlement

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
)

var _ projections.Loser = (*Settlement)(nil)

const (
	// maxRangeWait is the longest time for which a job waits for its range to close. A range costs about
	// 43 bytes for each worker, so 1,000 workers with 100 jobs a second cost 7 bytes a job.
	maxRangeWait = time.Minute
	// quietTime is the time without a verdict after which the load counts as ended.
	quietTime = 3 * time.Second
)

// rangeTimer decides when the open range is closed. A job waits for half as long as the load has lasted,
// so a short run is paid at once, and the ranges of a long one double in length up to maxRangeWait.
type rangeTimer struct {
	jobs        uint64    // in the open range
	first, last time.Time // when the first and the last of them were added
	busySince   time.Time // when the first job after a quiet time was added
}

// note records the number of jobs in the open range.
func (t *rangeTimer) note(now time.Time, jobs uint64) {
	if jobs > t.jobs {
		if now.Sub(t.last) > quietTime {
			t.busySince = now
		}
		if t.jobs == 0 {
			t.first = now
		}
		t.last = now
	}
	t.jobs = jobs
}

// closeTime returns the time at which the open range is closed unless more jobs are added.
func (t *rangeTimer) closeTime(linger time.Duration) time.Time {
	wait := max(min(t.last.Sub(t.busySince)/2, maxRangeWait), linger)
	full, quiet := t.first.Add(wait), t.last.Add(max(min(wait, quietTime), linger))
	if quiet.Before(full) {
		return quiet
	}
	return full
}

// locateCursor lets a new Settler continue after the ranges that the ledger has executed. It reads the
// whole log if there are any.
func (s *Settlement) locateCursor(ctx context.Context) error {
	state := s.config.Ledger.State()
	s.mu.Lock()
	s.observe(state)
	isNew := !s.settler.PaysRanges() && s.settler.Position() == 0
	s.mu.Unlock()
	if !isNew {
		return nil
	}
	cursor := state.Cursor(s.settlerConfig.Sender)
	if cursor == nil {
		return nil
	}
	found := settle.NewLocator(cursor)
	for r, err := range s.config.Log.ReadAll(ctx, 0, events.Filter{Types: settle.MarkTypes}) {
		if err != nil {
			return fmt.Errorf("settlement: looking for the end of the paid ranges: %w", err)
		}
		facts, err := projections.Facts([]events.Record{r})
		if err != nil {
			return err
		}
		found.Hear(r.Pos, r.Stream, facts[0])
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.settler.StartRanges(found)
	s.dirty = true
	s.setPace()
	return nil
}

// observe passes the ledger's rules and cursor to the Settler. If the Settler has missed a range, observe
// asks for a call of Recover and returns false. s.mu must be held.
func (s *Settlement) observe(state ledger.State) bool {
	if state.Rules() < ledger.RulesPerWorker {
		return true
	}
	cursor := state.Cursor(s.settlerConfig.Sender)
	if !s.settler.PaysRanges() {
		switch {
		case cursor == nil:
			s.settler.StartRanges(nil)
			s.setPace()
		case s.settler.Position() == 0:
			return true // The first Apply locates the cursor.
		}
	}
	if s.settler.Observe(cursor) {
		return true
	}
	select {
	case <-s.lost:
	default:
		s.config.Logger.Warn("the ledger has a range that the settlement state lacks, so the log is read again", "sequence", cursor.Sequence)
		close(s.lost)
	}
	return false
}

// setPace sets the CPU share for the Settler's way of paying. s.mu must be held, except during Open.
func (s *Settlement) setPace() {
	share := s.config.Share
	switch {
	case share > 0:
	case s.settler.PaysRanges() && !s.config.Ahead:
		share = defaultRangeShare
	default:
		share = defaultJobShare
	}
	s.pace.setCores(share * float64(runtime.GOMAXPROCS(0)))
}

// Lost returns a channel that is closed when the ledger has executed a range that the state does not
// account for. That happens if the state file is an old copy, or if the chain was still catching up when
// the state was created.
func (s *Settlement) Lost() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost
}

// Recover replaces the state with an empty one, so that the log is read again.
func (s *Settlement) Recover(context.Context) error {
	s.storeMu.Lock()
	s.mu.Lock()
	err := s.resetState()
	s.mu.Unlock()
	s.storeMu.Unlock()
	if err != nil {
		return err
	}
	if err := s.store(); err != nil {
		return fmt.Errorf("settlement: %w", err)
	}
	signal(s.wakeSender)
	return s.pages.removeExcept(nil)
}

// prepareRange closes the open range if that is due, and stores its verdicts. s.mu must be held.
func (s *Settlement) prepareRange() {
	r := s.settler.Ranges()
	if r.Closable && (r.Large || r.Full || !s.now().Before(s.timer.closeTime(s.config.Linger))) {
		s.settler.CloseRange()
		s.dirty = true
	}
	s.verdictErr = s.settler.StoreVerdicts(s.verdicts.write)
	if s.verdictErr != nil && s.shouldLog("verdicts") {
		s.config.Logger.Error("cannot store the verdicts of a range", "error", s.verdictErr)
	}
	s.updateQueueState()
}
