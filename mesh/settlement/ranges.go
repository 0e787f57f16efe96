package settlement

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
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

// startRanges lets the Settler pay for ranges once the ledger's rules allow it. It reads the log again up to
// the Settler's position, to number the results.
func (s *Settlement) startRanges(ctx context.Context) error {
	state := s.config.Ledger.State()
	s.mu.Lock()
	s.observe(state)
	if s.settler.PaysRanges() || state.Rules() < ledger.RulesPerWorker {
		s.mu.Unlock()
		return nil
	}
	position := s.settler.Position()
	census, err := s.settler.NewCensus(state.Resolved(s.settlerConfig.Sender), s.pages.read)
	s.mu.Unlock()
	if err == nil {
		err = s.takeCensus(ctx, census, position)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		err = s.finishCensus(census)
	}
	if err != nil {
		s.recoverIfDamaged(err)
		return fmt.Errorf("settlement: numbering the results: %w", err)
	}
	s.observe(s.config.Ledger.State())
	return nil
}

// takeCensus passes the log up to a position to a Census.
func (s *Settlement) takeCensus(ctx context.Context, census *settle.Census, upTo events.Position) error {
	base, err := s.historyBase(ctx)
	if err != nil {
		return err
	}
	drops := logread.Drops(base.GetNumber())
	for r, err := range s.config.Log.ReadAll(ctx, 0, events.Filter{Types: settle.NumberedTypes}.WithGaps()) {
		switch {
		case err != nil:
		case drops.Check(&r) != nil:
			err = errCensusOvertaken
		case r.Pos > upTo && r.IsGap():
			// The gap may have replaced records that the Settler has read.
			err = fmt.Errorf("%w: it ends at a gap", settle.ErrCheckpoint)
		case r.Pos > upTo:
			return nil
		default:
			err = s.addToCensus(census, &r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// errCensusOvertaken is not events.ErrDropped, because only the census must start again.
var errCensusOvertaken = errors.New("history was dropped meanwhile")

// addToCensus passes a record or a gap to a Census.
func (s *Settlement) addToCensus(census *settle.Census, r *events.Record) error {
	if r.IsGap() {
		gap, err := settle.ParseDropped(r.Data)
		if err != nil {
			return err
		}
		return census.HearGap(gap)
	}
	if !s.owns(r.Stream) {
		return nil
	}
	facts, err := projections.Facts([]events.Record{*r})
	if err != nil {
		return err
	}
	census.Hear(r.Stream, facts[0])
	return nil
}

func (s *Settlement) owns(stream string) bool { return s.config.Owns == nil || s.config.Owns(stream) }

// finishCensus calls Settler.StartRanges. s.mu must be held.
func (s *Settlement) finishCensus(census *settle.Census) error {
	used, err := s.settler.StartRanges(census, s.pages.read, s.pages.write)
	s.usedPages = append(s.usedPages, used...)
	s.dirty = true
	s.setPace()
	return err
}

// resolvedResults implements settle.Config.Resolved. s.mu must be held.
func (s *Settlement) resolvedResults() *ledger.Resolved {
	if state := s.config.Ledger.State(); s.resolved == nil || s.resolved.Height() != state.Height() {
		s.resolved = state.Resolved(s.settlerConfig.Sender)
	}
	return s.resolved
}

// fence calls Settler.Fence, unless the log is empty.
func (s *Settlement) fence(ctx context.Context) error {
	more, err := s.hasRecords(ctx, 0)
	if err != nil || !more {
		return err
	}
	s.settler.Fence()
	return s.noteCaughtUp(ctx, nil)
}

// noteCaughtUp calls Settler.CaughtUp if the batch that was applied last, or the log's end, shows that it is due.
func (s *Settlement) noteCaughtUp(ctx context.Context, batch []events.Record) error {
	s.mu.Lock()
	behind, position, opened := s.settler.Behind(), s.settler.Position(), s.opened
	s.mu.Unlock()
	if !behind {
		return nil
	}
	if len(batch) == 0 || batch[0].Time.Before(opened.Add(freshMargin)) {
		if more, err := s.hasRecords(ctx, position); more || err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.settler.CaughtUp()
	signal(s.wakeSender)
	return nil
}

// hasRecords reports whether the log has a record for the Settler after a position.
func (s *Settlement) hasRecords(ctx context.Context, after events.Position) (bool, error) {
	for _, err := range s.config.Log.ReadAll(ctx, after, filter()) {
		if err != nil {
			return false, fmt.Errorf("settlement: reading the log: %w", err)
		}
		return true, nil
	}
	return false, nil
}

// affordable implements settle.Config.Affordable.
func (s *Settlement) affordable(escrows uint64, part *ledgerv1.RangeSettlement) bool {
	state := s.config.Ledger.State()
	account, _ := state.Account(s.settlerConfig.Sender)
	return account.GetBalance() >= escrows+state.Cost(part)+state.Params().GetFee()
}

// reportGuesses logs where the Settler has lacked the facts for an exact answer. s.mu must be held.
func (s *Settlement) reportGuesses() {
	n := s.settler.Uncertain()
	if n > s.uncertain && s.shouldLog("uncertain") {
		s.uncertain = n
		s.config.Logger.Warn("some jobs count as paid, because this node lacks the blocks that settled them or the log lacks its beginning", "jobs", n)
	}
	if s.settler.LostResults() && !s.lostResults {
		s.lostResults = true
		s.config.Logger.Warn("the log lacks paid results but records no restore, so the times of its events decide which are new")
	}
}

// observe passes the ledger's rules and cursor to the Settler. If the Settler has missed a payment, observe
// asks for a call of Recover and returns false. s.mu must be held.
func (s *Settlement) observe(state ledger.State) bool {
	if state.Rules() < ledger.RulesPerWorker {
		return true
	}
	cursor := state.Cursor(s.settlerConfig.Sender)
	if !s.settler.PaysRanges() && s.settler.Position() == 0 { // There is nothing to number, so this cannot fail.
		census, _ := s.settler.NewCensus(nil, nil)
		_ = s.finishCensus(census)
	}
	// Without ranges, the next Apply numbers the results. Until then, a cursor would stop all payments.
	if s.settler.PaysRanges() && s.observeCursor(cursor) || !s.settler.PaysRanges() && cursor == nil {
		return true
	}
	if s.requestRecovery() {
		s.config.Logger.Warn("the ledger has payments that the settlement state lacks, so the log is read again")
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

// Lost returns a channel that is closed when the ledger has executed a payment that the state does not
// account for. That happens if the state file is an old copy, or if the chain was still catching up when
// the state was created. With ranges, it is also closed when a page of held payments is damaged.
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
	releasing := s.pageErr == nil && s.settler.Releasable() // The payments of a pipeline should share a range.
	if r.Closable && (r.Full || !releasing && !s.now().Before(s.timer.closeTime(s.config.Linger))) {
		s.settler.CloseRange()
		s.dirty = true
	}
	s.reportGuesses()
	s.verdictErr = errors.Join(s.settler.StoreVerdicts(s.verdicts.write), s.settler.Spill(s.pages.write))
	if s.verdictErr != nil && s.shouldLog("verdicts") {
		s.config.Logger.Error("cannot store verdicts or held payments", "error", s.verdictErr)
	}
	s.updateQueueState()
}
