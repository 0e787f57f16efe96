package settlement

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrCatchingUp is returned by Settlement.Debts while no history may be dropped.
var ErrCatchingUp = errors.New("settlement is catching up with the log or the ledger")

// Debts says which history a Settlement still needs, according to a state that is durable. It stays valid however that
// state is changed or replaced later.
type Debts struct {
	// Position is the last position that may be dropped.
	Position events.Position

	of    *Settlement
	saved *settle.Settler
}

// Debts writes the state file, and returns the debts that it records. It fails with ErrCatchingUp while the state precedes
// the log's horizon or an earlier Debts.Position. Any drop would then make it start again.
func (s *Settlement) Debts(ctx context.Context) (*Debts, error) {
	base, err := s.historyBase(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.advanceMark(ctx, base); err != nil {
		return nil, err
	}
	file, err := s.storeFile()
	if err != nil {
		return nil, fmt.Errorf("settlement: %w", err)
	}
	header, encoded, err := decodeFile(file)
	if err != nil {
		return nil, err
	}
	saved, err := settle.Decode(s.settlerConfig, encoded)
	if err != nil {
		return nil, err
	}
	state := s.config.Ledger.State()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed != nil {
		return nil, s.failed
	}
	mark := header.logMark
	if !mark.follows(base) || mark.last <= s.droppable || state.Height() < saved.Height() || !s.observe(state) {
		return nil, ErrCatchingUp
	}
	s.droppable = mark.last - 1
	return &Debts{Position: s.droppable, of: s, saved: saved}, nil
}

// Unpaid reports for each job whether its events must stay; see settle.Settler.Needs. The jobs and their pipelines MUST
// have been deleted no later than d.Position.
func (d *Debts) Unpaid(_ context.Context, jobs []string) ([]bool, error) {
	s := d.of
	unpaid, err := d.saved.Needs(jobs, s.pages.read, s.verdicts.dir.read)
	if errors.Is(err, os.ErrNotExist) { // A later state has used up the page.
		return slices.Repeat([]bool{true}, len(jobs)), nil
	}
	if err != nil && d.saved.PaysRanges() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.recoverIfDamaged(err)
	}
	return unpaid, err
}

// owesDroppedJob reports whether a state without ranges has an unpaid result of a job that was dropped after the state was
// written. Such a state is an old copy, and could never number that result. With ranges, the ledger refuses the payment instead.
func (s *Settlement) owesDroppedJob(ctx context.Context) (bool, error) {
	if s.settler.PaysRanges() {
		return false, nil
	}
	dropped := map[string]bool{}
	drops := events.Filter{Types: []string{events.TypeOf(new(eventv1.HorizonMoved))}}
	for r, err := range s.config.Log.ReadAll(ctx, s.settler.Position(), drops) {
		if err != nil {
			return false, fmt.Errorf("settlement: reading the log: %w", err)
		}
		if r.Stream != actors.HorizonAddress.Stream() {
			continue
		}
		fact, err := events.Decode(r)
		if err != nil {
			return false, fmt.Errorf("settlement: %w", err)
		}
		for _, job := range fact.(*eventv1.HorizonMoved).Jobs {
			dropped[job] = true
		}
	}
	if len(dropped) == 0 {
		return false, nil
	}
	// A page that cannot be read does not prevent a start. It is reported when its payments are due.
	owes, _ := s.settler.Owes(dropped, s.pages.read)
	return owes, nil
}

// advanceMark moves the state's mark to the last record that it has skipped. The horizon stays before the mark, and
// could otherwise not move until the next job.
func (s *Settlement) advanceMark(ctx context.Context, base *eventv1.HistoryBase) error {
	s.mu.Lock()
	settler := s.settler
	position := settler.Position()
	old := s.header.logMark
	s.mu.Unlock()
	if !old.follows(base) {
		return ErrCatchingUp
	}
	mark := old
	for r, err := range s.config.Log.ReadAll(ctx, old.last, events.Filter{}) {
		if err != nil {
			return fmt.Errorf("settlement: reading the log: %w", err)
		}
		if r.Pos > position {
			break
		}
		if !r.IsGap() && s.owns(r.Stream) {
			mark = mark.next(&r)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.settler == settler && s.header.logMark == old {
		s.header.logMark = mark
	}
	return nil
}

// next returns the mark of a later record.
func (m logMark) next(r *events.Record) logMark {
	return logMark{before: m.last, last: r.Pos, id: r.ID}
}

// follows reports whether the mark is after the horizon of a log, whose base is nil if nothing was dropped.
func (m logMark) follows(base *eventv1.HistoryBase) bool {
	return base == nil || m.last > events.Position(base.Position)
}

// historyBase returns the description of the log's latest drop, or nil.
func (s *Settlement) historyBase(ctx context.Context) (*eventv1.HistoryBase, error) {
	streams, ok := s.config.Log.(logread.StreamReader)
	if !ok {
		return nil, nil
	}
	base, err := logread.Horizon(ctx, streams)
	if err != nil {
		return nil, fmt.Errorf("settlement: reading the log's horizon: %w", err)
	}
	return base, nil
}

// applyGap applies a gap, however old it is. s.mu must be held.
func (s *Settlement) applyGap(r *events.Record) error {
	gap, err := settle.ParseDropped(r.Data)
	if err == nil {
		err = s.settler.HearGap(r.Pos, gap)
	}
	if err != nil {
		return fmt.Errorf("settlement has stopped at position %d of the log: %w", r.Pos, err)
	}
	return nil
}
