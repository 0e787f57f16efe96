package settlement

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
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
// whole log if there are any. For a state of an earlier release, it reads the log up to that state.
func (s *Settlement) locateCursor(ctx context.Context) error {
	state := s.config.Ledger.State()
	s.mu.Lock()
	s.observe(state)
	started, known, position := s.settler.PaysRanges(), s.settler.KnowsProgress(), s.settler.Position()
	s.mu.Unlock()
	if started || state.Rules() < ledger.RulesPerWorker {
		return nil
	}
	if !known {
		read, err := s.readMarks(ctx, nil, position)
		if err != nil {
			return err
		}
		s.mu.Lock()
		s.settler.SetProgress(read)
		s.observe(state)
		s.mu.Unlock()
	}
	cursor := state.Cursor(s.settlerConfig.Sender)
	if cursor == nil || position > 0 {
		return nil
	}
	found, err := s.readMarks(ctx, cursor, math.MaxUint64)
	if err != nil {
		return err
	}
	if !found.Exact() {
		s.config.Logger.Warn("the log lacks paid verdicts but records no restore, so the verdicts' times decide which are paid")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.settler.StartRanges(found)
	s.dirty = true
	s.setPace()
	return nil
}

// readMarks returns a Locator that has read the log up to a position.
func (s *Settlement) readMarks(ctx context.Context, cursor *ledgerv1.Cursor, upTo events.Position) (*settle.Locator, error) {
	found := settle.NewLocator(cursor)
	for r, err := range s.config.Log.ReadAll(ctx, 0, events.Filter{Types: settle.MarkTypes}) {
		if err != nil {
			return nil, fmt.Errorf("settlement: looking for the end of the paid ranges: %w", err)
		}
		if r.Pos > upTo {
			break
		}
		facts, err := projections.Facts([]events.Record{r})
		if err != nil {
			return nil, err
		}
		found.Hear(r.Pos, r.Stream, facts[0])
	}
	return found, nil
}

// fenceIfBehind calls Settler.Fence if the log has records that another state may have paid for.
func (s *Settlement) fenceIfBehind(ctx context.Context) error {
	for _, err := range s.config.Log.ReadAll(ctx, s.settler.Position(), filter()) {
		if err != nil {
			return fmt.Errorf("settlement: reading the log: %w", err)
		}
		s.settler.Fence()
		break
	}
	return nil
}

// affordable implements settle.Config.Affordable.
func (s *Settlement) affordable(escrows uint64, part *ledgerv1.RangeSettlement) bool {
	state := s.config.Ledger.State()
	account, _ := state.Account(s.settlerConfig.Sender)
	return account.GetBalance() >= escrows+state.Cost(part)+state.Params().GetFee()
}

// reportUncertain logs that the Settler may pay twice. s.mu must be held.
func (s *Settlement) reportUncertain() {
	n := s.settler.Uncertain()
	if n > s.uncertain && s.shouldLog("uncertain") {
		s.uncertain = n
		s.config.Logger.Warn("the ledger does not show whether some results were paid before, so they may be paid twice", "results", n)
	}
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
		case cursor == nil && !s.settler.KnowsProgress():
			return true // The next Apply completes the state.
		case cursor == nil:
			s.settler.StartRanges(nil)
			s.setPace()
		case s.settler.Position() == 0:
			return true // The first Apply locates the cursor.
		}
	}
	if s.observeCursor(cursor) {
		return true
	}
	if s.requestRecovery() {
		s.config.Logger.Warn("the ledger has a range that the settlement state lacks, so the log is read again", "sequence", cursor.Sequence)
	}
	return false
}

// requestRecovery asks for a call of Recover, and returns false if it has done so before. s.mu must be held.
func (s *Settlement) requestRecovery() bool {
	select {
	case <-s.lost:
		return false
	default:
		close(s.lost)
		return true
	}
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
// the state was created. It is also closed when a range needs a page of held payments that is damaged.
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
	s.settler.Fence() // The payments of the replaced state may be in flight.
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
	s.reportUncertain()
	s.verdictErr = s.settler.StoreVerdicts(s.verdicts.write)
	if s.verdictErr != nil && s.shouldLog("verdicts") {
		s.config.Logger.Error("cannot store the verdicts of a range", "error", s.verdictErr)
	}
	s.updateQueueState()
}
