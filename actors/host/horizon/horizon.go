package horizon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Rules is the version of the rules that every member of a cluster must know before anything is dropped.
const Rules = 8

// maxFailures limits Horizon.failures, so that a drop has at least a thousand records.
const maxFailures = 7

// Log is an event log from which history can be dropped.
type Log interface {
	events.Log
	events.Dropper
}

// A Limit says how far the horizon may move. Every field applies.
type Limit struct {
	Before   time.Time       // Later appends stay after the horizon.
	Position events.Position // So do later positions, which some projection has not read.
	Leaves   uint64          // So do later leaves, which are not signed or not backed up.
}

// A Policy tells one step what it cannot learn from the log. Its functions may be nil.
type Policy struct {
	Limit
	Keep   time.Duration // recorded for audits
	Backup string        // the destination that has the events, or empty

	// Needed returns the first position that a backup in progress must still find. Unlike the limit, it may change
	// during a round.
	Needed func() events.Position
	// Signed returns, in ascending order, the sizes from first to last at which a checkpoint was signed.
	Signed func(ctx context.Context, first, last uint64) ([]uint64, error)
	// Unpaid reports for each job whether the ledger's settlement may still need its events.
	Unpaid func(ctx context.Context, jobs []string) ([]bool, error)
	// AwaitErasure and Postponed are the methods of holdings.Index.
	AwaitErasure func(ctx context.Context, sums [][32]byte) ([]bool, error)
	Postponed    func(ctx context.Context) (map[string]string, error)
}

// A Horizon drops history from one log. It is not safe for concurrent use. Several of them may work on the same log,
// because a drop fails if another one has preceded it.
type Horizon struct {
	log    Log
	logger *slog.Logger

	// These fields are derived from the log. After an error, all of them are derived again.
	base   *eventv1.HistoryBase // nil if nothing was dropped
	survey *survey              // nil until the next call
	sweep  sweep

	// failures counts the drops that the log has refused, less those that it has made since. Each halves the size of
	// the next drops, because a large one may not fit on the disk.
	failures int
}

// New returns a Horizon for a log. It does not read the log.
func New(log Log, logger *slog.Logger) *Horizon { return &Horizon{log: log, logger: logger} }

// Step makes one drop of limited size, and returns its fact. It returns nil if nothing can be dropped now.
func (h *Horizon) Step(ctx context.Context, p Policy) (moved *eventv1.HorizonMoved, err error) {
	if err := Finish(ctx, h.log); err != nil {
		return nil, err
	}
	defer h.forgetAfter(&err)
	if err := h.load(ctx); err != nil {
		return nil, err
	}
	needed := events.Position(math.MaxUint64)
	if p.Needed != nil {
		needed = max(p.Needed(), 1)
	}
	p.Position = min(p.Position, needed-1)
	if err := h.survey.advance(ctx, p.Limit); err != nil {
		return nil, err
	}
	// The horizon never moves back, and a drop may remove any event before it. A backup may lack some of those.
	if h.survey.end.leaves > p.Leaves || h.survey.end.pos >= needed {
		return nil, nil
	}
	chosen, err := h.sweep.choose(ctx, h, &p)
	if err != nil || chosen.isEmpty() {
		return nil, err
	}
	gaps, err := h.survey.gapsOf(ctx, chosen.positions(), p.Signed)
	if err != nil {
		return nil, err
	}
	moved = chosen.fact()
	moved.AtUs = time.Now().UnixMicro()
	moved.Size = h.survey.end.leaves
	moved.BeforeUs = h.survey.beforeUs
	moved.Dropped = h.base.GetDropped() + gaps.leaves
	moved.KeepMs = uint64(p.Keep.Milliseconds())
	moved.Backup = p.Backup
	moved.Signed = differences(gaps.signed[:min(len(gaps.signed), maxListedSizes)])
	announcement, err := announce(h.base.GetNumber()+1, moved)
	if err != nil {
		return nil, err
	}
	return moved, h.drop(ctx, announcement, moved, chosen, gaps)
}

// Repeat appends the record of a HorizonMoved fact from a backup, and makes the drop that it announces. The log must
// have exactly the events that preceded the record.
func (h *Horizon) Repeat(ctx context.Context, r events.Record) (err error) {
	defer h.forgetAfter(&err)
	fact, err := events.Decode(r)
	moved, ok := fact.(*eventv1.HorizonMoved)
	if err != nil || !ok {
		return errors.Join(fmt.Errorf("%s revision %d does not move the horizon", r.Stream, r.Rev), err)
	}
	if err := CheckPermanent(moved); err != nil && IsPermanent(h.log) {
		return err
	}
	if err := h.load(ctx); err != nil {
		return err
	}
	if err := h.survey.advance(ctx, leafLimit(moved.Size)); err != nil {
		return err
	}
	chosen, err := h.resolve(ctx, moved)
	if err != nil {
		return err
	}
	gaps, err := h.survey.gapsOf(ctx, chosen.positions(), signedAmong(sums(moved.Signed)))
	if err != nil {
		return err
	}
	if r.Rev != h.base.GetNumber() || h.survey.end.leaves != moved.Size || h.base.GetDropped()+gaps.leaves != moved.Dropped {
		return fmt.Errorf("%w: move %d of the horizon does not match the events before it", events.ErrCorrupt, r.Rev+1)
	}
	announcement := events.Batch{Stream: r.Stream, Want: expectDrop(r.Rev + 1), Events: []events.Draft{r.Draft}}
	return h.drop(ctx, announcement, moved, chosen, gaps)
}

// forgetAfter discards the derived state after an error, which may have left it incomplete or outdated.
func (h *Horizon) forgetAfter(err *error) {
	if *err != nil {
		h.survey = nil
	}
}

// load starts from the log's base, unless the derived state is current.
func (h *Horizon) load(ctx context.Context) error {
	base, err := logread.Horizon(ctx, h.log)
	if err != nil || h.survey != nil && base.GetNumber() == h.base.GetNumber() {
		return err
	}
	h.base = base
	h.sweep = sweep{}
	h.survey, err = newSurvey(ctx, h.log, base, h.logger)
	return err
}

// drop makes a drop, and then updates the derived state.
func (h *Horizon) drop(
	ctx context.Context, announcement events.Batch, moved *eventv1.HorizonMoved, chosen *selection, gaps *gapList,
) error {
	base := &eventv1.HistoryBase{
		Number:           h.base.GetNumber() + 1,
		Position:         uint64(h.survey.end.pos),
		Size:             moved.Size,
		BeforeUs:         moved.BeforeUs,
		Dropped:          moved.Dropped,
		KeepMs:           moved.KeepMs,
		Backup:           moved.Backup,
		DroppedDeletions: h.base.GetDroppedDeletions() + chosen.count(actors.DeletionType),
	}
	states, err := h.survey.states()
	if err != nil {
		return err
	}
	encoded, err := logread.EncodeBase(base, states)
	if err != nil {
		return err
	}
	d := events.Drop{Number: base.Number, Announcement: announcement, Cuts: chosen.cuts(), Gaps: gaps.gaps, Base: encoded}
	if err := h.log.Drop(ctx, d); err != nil {
		h.failures = min(h.failures+1, maxFailures)
		return fmt.Errorf("drop %d: %w", base.Number, err)
	}
	h.failures = max(h.failures-1, 0)
	h.base = base
	h.survey.noteDrop(base.Number, chosen, gaps)
	return nil
}

// announce returns the append that records the drop with the given number.
func announce(number uint64, moved *eventv1.HorizonMoved) (events.Batch, error) {
	to := actors.HorizonAddress
	command := &eventv1.Command{
		AtUs: moved.AtUs,
		Kind: &eventv1.Command_MoveHorizon{MoveHorizon: &eventv1.MoveHorizon{Move: moved}},
	}
	drafts, err := catalog.DecideForDeployment(to, fmt.Appendf(nil, "%d %d", number, moved.AtUs), command)
	return events.Batch{Stream: to.Stream(), Want: expectDrop(number), Events: drafts}, err
}

// expectDrop returns the state of the horizon's stream before the drop with the given number.
func expectDrop(number uint64) events.Expect {
	if number == 1 {
		return events.Absent
	}
	return events.At(number - 2)
}
