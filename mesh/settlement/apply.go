package settlement

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

var (
	_ projections.Projection = (*Settlement)(nil)
	_ projections.Batcher    = (*Settlement)(nil)
)

// Name returns "settlement".
func (s *Settlement) Name() string { return "settlement" }

// Filter selects the event types in settle.Types, and gaps.
func (s *Settlement) Filter() events.Filter { return filter() }

// Batch asks the projection runner for a few small batches per second. Apply sleeps after each
// batch to limit its CPU use, and small batches keep that sleep short.
func (s *Settlement) Batch() projections.Batch {
	return projections.Batch{Records: 1024, Bytes: 2 << 20, MinCoalesce: 250 * time.Millisecond}
}

// Position returns the log position up to which all records have been processed.
func (s *Settlement) Position() events.Position {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settler.Position()
}

// Apply processes a batch of records. It first blocks while too many ledger operations (such as
// payments) are queued, and afterwards sleeps to keep its CPU use within Config.Share. If
// settlement lags as a result, the projection runner reads the log for it separately, so other
// projections are not delayed.
func (s *Settlement) Apply(ctx context.Context, batch []events.Record, upTo events.Position) error {
	if err := s.awaitCapacity(ctx); err != nil {
		return err
	}
	if err := s.updateHorizon(ctx, batch); err != nil {
		return err
	}
	if err := s.startRanges(ctx); err != nil {
		return err
	}
	end := s.pace.startWork()
	facts, err := projections.Facts(batch)
	end()
	if err != nil {
		return err
	}
	if err := s.spill(); err != nil {
		return err
	}
	if err := s.applyRecords(batch, facts, upTo); err != nil {
		return err
	}
	if err := s.noteCaughtUp(ctx, batch); err != nil {
		return err
	}
	s.pace.throttle(ctx)
	return nil
}

// applyRecords applies a batch, or the records before a gap that it cannot apply.
func (s *Settlement) applyRecords(batch []events.Record, facts []events.Fact, upTo events.Position) error {
	defer s.pace.startWork()()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gapErr = nil
	for i := range batch {
		if !batch[i].IsGap() {
			s.applyRecord(&batch[i], facts[i])
			continue
		}
		s.gapErr = s.applyGap(&batch[i])
		if s.gapErr != nil {
			upTo = s.settler.Position()
			break
		}
	}
	if len(batch) > 0 {
		s.lag = s.now().Sub(batch[len(batch)-1].Time)
		s.dirty = true
		signal(s.wakeSender)
	}
	s.settler.Skip(upTo)
	s.updateQueueState()
	if len(s.settler.Doubts(1)) > 0 {
		signal(s.wakeReferee)
	}
	return s.gapErr
}

// applyRecord applies one record, or skips it if it is too old to be paid. s.mu must be held.
func (s *Settlement) applyRecord(r *events.Record, fact events.Fact) {
	switch {
	case r.Pos <= s.settler.Position():
		return
	case s.inHistory && !r.Time.Before(s.header.created):
		s.inHistory = false // All further records are newer than the state file.
	}
	s.header.logMark = s.header.logMark.next(r)
	forgotten := r.Time.Before(s.config.Since) || s.inHistory && r.Time.Before(s.horizon.time)
	old := forgotten && !s.settler.Remembers(fact)
	// A pipeline's facts, a restore and a drop are never too old, because they determine who is paid for later jobs.
	_, restored := fact.(*eventv1.DeploymentRestored)
	_, moved := fact.(*eventv1.HorizonMoved)
	if old && !restored && !moved && !strings.HasPrefix(r.Stream, actors.PipelineType+"-") {
		s.header.skipped++
		s.settler.Pass(r.Pos, r.Stream, fact)
		return
	}
	if fact != nil {
		s.settler.Hear(r.Pos, r.Stream, fact)
	}
}

// Reset returns ErrRebuild, unless the state has not read the log up to the history that was dropped. It is then like
// Recover.
func (s *Settlement) Reset(ctx context.Context) error {
	base, err := s.historyBase(ctx)
	if err != nil {
		return err
	}
	if events.Position(base.GetPosition()) <= s.Position() {
		return ErrRebuild
	}
	return s.Recover(ctx)
}

// full reports whether too much is waiting to be sent. s.mu must be held.
func (s *Settlement) full() bool {
	_, waiting, _ := s.settler.Open()
	return waiting >= maxWaiting || s.settler.Congested()
}

// awaitCapacity blocks until the Settlement is not full, Run fails or ctx is done.
func (s *Settlement) awaitCapacity(ctx context.Context) error {
	for {
		s.mu.Lock()
		full, hasCapacity, failed := s.full(), s.hasCapacity, s.failed
		s.mu.Unlock()
		if failed != nil {
			return failed
		}
		if !full {
			return nil
		}
		select {
		case <-hasCapacity:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// updateQueueState updates waitingSince and the timer, and wakes awaitCapacity if the queue has capacity. s.mu
// must be held.
func (s *Settlement) updateQueueState() {
	_, waiting, _ := s.settler.Open()
	switch {
	case waiting == 0:
		s.waitingSince = time.Time{}
	case s.waitingSince.IsZero():
		s.waitingSince = s.now()
	}
	s.timer.note(s.now(), s.settler.Ranges().Open)
	if !s.full() {
		close(s.hasCapacity)
		s.hasCapacity = make(chan struct{})
	}
}

// horizon is the time back to which the ledger still remembers which jobs were paid. The ledger
// would not reject a second payment for an older job.
type horizon struct {
	height uint64    // chain height at which the horizon was computed
	time   time.Time // zero if the ledger has not forgotten any payment yet
}

const (
	horizonBlocks = 100 // blocks between recomputations
	// added to the horizon, for clock skew between chain and log and for the delay until payment
	horizonMargin     = time.Hour
	freshMargin       = time.Minute
	freshPollInterval = 250 * time.Millisecond
)

// updateHorizon recomputes s.horizon, the time before which jobs are not paid because the ledger
// could not detect a duplicate payment. It does so only for a batch of records that predate the
// state file. It first waits until the chain has a block from about the file's creation time or
// later. Until then the node may still be syncing, and the horizon would be wrong.
func (s *Settlement) updateHorizon(ctx context.Context, batch []events.Record) error {
	s.mu.Lock()
	history, known, created := s.inHistory, s.horizon.height, s.header.created
	s.mu.Unlock()
	if !history || len(batch) == 0 || !batch[0].Time.Before(created) {
		return nil
	}
	state := s.config.Ledger.State()
	for time.UnixMicro(state.TimeUs()).Before(created.Add(-freshMargin)) {
		s.setStale(true)
		if ctxtime.Sleep(ctx, freshPollInterval) != nil {
			return context.Cause(ctx)
		}
		state = s.config.Ledger.State()
	}
	s.setStale(false)
	h, memory := state.Height(), state.Params().GetEvidenceBlocks()
	if h <= memory || known > 0 && h < known+horizonBlocks {
		return nil
	}
	at, err := s.timeOf(ctx, h-memory)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.horizon = horizon{h, at.Add(horizonMargin)}
	return nil
}

func (s *Settlement) setStale(is bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if is && !s.stale {
		signal(s.wakeSender)
	}
	s.stale = is
	if is && s.shouldLog("stale") {
		s.config.Logger.Info("settlement has no saved state and waits for a recent block before it processes older events")
	}
}

// pingIfAwaited causes the block that updateHorizon or the node waits for. An idle chain makes none, and
// the log cannot always be anchored. s.mu must be held.
func (s *Settlement) pingIfAwaited(byNode bool) {
	if (s.stale || byNode) && !s.now().Before(s.nextPing) {
		s.nextPing = s.now().Add(freshMargin)
		s.settler.Ping()
	}
}

// timeOf returns the time of the block at height, or of the oldest retained block if that one was
// pruned.
func (s *Settlement) timeOf(ctx context.Context, height uint64) (time.Time, error) {
	f := s.config.Ledger.Follow(height)
	b, err := f.Next(ctx)
	if errors.Is(err, chain.ErrPruned) {
		f.Skip()
		b, err = f.Next(ctx)
	}
	if err != nil {
		return time.Time{}, err
	}
	h := new(ledgerv1.Header)
	if err := proto.Unmarshal(b.Block.GetBlock().GetHeader(), h); err != nil {
		return time.Time{}, err
	}
	return time.UnixMicro(h.TimeUs), nil
}
