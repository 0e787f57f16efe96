package settlement

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/projections"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

var (
	_ projections.Projection = (*Settlement)(nil)
	_ projections.Batcher    = (*Settlement)(nil)
)

// Name is "settlement".
func (s *Settlement) Name() string { return "settlement" }

// Filter passes the facts that settle wants.
func (s *Settlement) Filter() events.Filter { return filter() }

// Batch asks the runner for a few batches a second, none so large that its rest is a long one.
func (s *Settlement) Batch() projections.Batch {
	return projections.Batch{Records: 1024, Bytes: 2 << 20, MinCoalesce: 250 * time.Millisecond}
}

// Position is the place in the log up to which everything was heard.
func (s *Settlement) Position() events.Position {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settler.Position()
}

// Apply hears a batch. It waits before while too much waits to be sent, and rests after it: the runner lags then, and
// reads the log on its own instead of with the other projections.
func (s *Settlement) Apply(ctx context.Context, batch []events.Record, upTo events.Position) error {
	if err := s.awaitCapacity(ctx); err != nil {
		return err
	}
	if err := s.updateHorizon(ctx, batch); err != nil {
		return err
	}
	if err := s.applyBatch(batch, upTo); err != nil {
		return err
	}
	s.pace.throttle(ctx)
	return nil
}

// take hears a batch, or changes nothing.
func (s *Settlement) applyBatch(batch []events.Record, upTo events.Position) error {
	defer s.pace.startWork()()
	facts, err := projections.Facts(batch)
	if err != nil {
		return err
	}
	s.mu.Lock()
	for i := range batch {
		s.applyRecord(&batch[i], facts[i])
	}
	if n := len(batch); n > 0 {
		last := &batch[n-1]
		before := s.header.logMark.last
		if n > 1 {
			before = batch[n-2].Pos
		}
		s.header.logMark = logMark{before: before, last: last.Pos, id: last.ID}
		s.lag = s.now().Sub(last.Time)
		s.dirty = true
	}
	s.settler.Skip(upTo)
	s.updateQueueState()
	doubts := len(s.settler.Doubts(1)) > 0
	s.mu.Unlock()
	if len(batch) > 0 {
		signal(s.wakeSender)
	}
	if doubts {
		signal(s.wakeReferee)
	}
	return nil
}

// hear takes in one record. It must be called with the lock held.
func (s *Settlement) applyRecord(r *events.Record, fact events.Fact) {
	switch {
	case r.Pos <= s.settler.Position():
		return
	case s.inHistory && !r.Time.Before(s.header.created):
		s.inHistory = false // what follows was recorded after the book was begun
	}
	if r.Time.Before(s.config.Since) || s.inHistory && r.Time.Before(s.horizon.time) {
		s.header.skipped++
		s.settler.Skip(r.Pos)
		return
	}
	if fact != nil {
		s.settler.Hear(r.Pos, r.Stream, fact)
	}
}

// Reset is refused with ErrRebuild.
func (s *Settlement) Reset(context.Context) error { return ErrRebuild }

// await waits until there is room for more deeds.
func (s *Settlement) awaitCapacity(ctx context.Context) error {
	for {
		s.mu.Lock()
		_, waiting, _ := s.settler.Open()
		hasCapacity, failed := s.hasCapacity, s.failed
		s.mu.Unlock()
		if failed != nil {
			return failed
		}
		if waiting < maxWaiting {
			return nil
		}
		select {
		case <-hasCapacity:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// look notes whether deeds wait. It must be called with the lock held.
func (s *Settlement) updateQueueState() {
	_, waiting, _ := s.settler.Open()
	switch {
	case waiting == 0:
		s.waitingSince = time.Time{}
	case s.waitingSince.IsZero():
		s.waitingSince = s.now()
	}
	if waiting < maxWaiting {
		close(s.hasCapacity)
		s.hasCapacity = make(chan struct{})
	}
}

// horizon is how far back the ledger remembers what it paid.
type horizon struct {
	height uint64    // of the chain, when it was looked at
	time   time.Time // zero: it remembers all
}

const (
	horizonBlocks     = 100       // between two looks
	horizonMargin     = time.Hour // clocks of chain and log differ, and what is heard is paid somewhat later
	freshMargin       = time.Minute
	freshPollInterval = 250 * time.Millisecond
)

// recall finds out how far back the ledger remembers, while there are records from before the book. As long as the chain
// has no block of about the time of the book or later nobody can say that: it may be that most of it is still to be fetched.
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
		if sleep(ctx, freshPollInterval); ctx.Err() != nil {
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
	if s.stale = is; is && s.shouldLog("stale") {
		s.config.Logger.Info("a new book of payments waits for a block before it hears what was recorded before it")
	}
}

// timeOf is when a block was made, or the first one after it that is there.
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
