package deleter

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/x/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// skipAfter is how long a part of a deletion is repeated before it is left to a retry.
	skipAfter = 30 * time.Second
	// The pause before a retry doubles from minRetryPause. A retry lists its blobs in the log again, so the limit is
	// maxRetryPause for each round that it needs.
	minRetryPause = time.Minute
	maxRetryPause = time.Hour
)

var (
	errNoSpace = errors.New("the disk has no space for its events; enlarge it, or delete work with fewer and larger jobs")
	errSkipped = errors.New("some of its jobs, pipelines or uploads have not given up their content")
)

// stopsAllDeletions reports whether a later deletion would fare no better than the call that has returned err.
func stopsAllDeletions(ctx context.Context, err error) bool {
	return ctx.Err() != nil || errors.Is(err, events.ErrUnavailable) || errors.Is(err, host.ErrBusy)
}

// movesOn reports whether a part of a deletion with the given outcome has succeeded, or has failed for long enough.
func (d *Deleter) movesOn(ctx context.Context, s *deletion.State, failure error) bool {
	a := &d.attempt
	switch {
	case failure == nil:
	case stopsAllDeletions(ctx, failure):
		return false
	case a.failingSince.IsZero():
		a.failingSince = time.Now()
		return false
	case time.Since(a.failingSince) < skipAfter:
		return false
	default:
		d.cfg.Logger.Error("a part of a deletion has failed, and will be retried", "deletion", s.ID, "error", failure)
	}
	a.failingSince = time.Time{}
	return true
}

// postpone ends a deletion that still has work to release.
func (d *Deleter) postpone(ctx context.Context, s *deletion.State, cause error) error {
	plan, err := d.cfg.Holdings.Plan(ctx, s.Request)
	if err != nil {
		return err
	}
	err = d.command(ctx, s.Request.Number, &eventv1.Command{Kind: &eventv1.Command_FinishDeletion{
		FinishDeletion: &eventv1.FinishDeletion{Node: d.cfg.Node, Totals: plan.Totals, Incomplete: true},
	}})
	if err != nil {
		clear(d.attempt.skipped)
		return fmt.Errorf("%w, and it cannot be postponed: %w", cause, err)
	}
	d.cfg.Logger.Error("a deletion is postponed", "deletion", s.ID, "error", cause)
	return nil
}

// A retryTimer says when to retry which postponed deletion. They take turns, so their number does not affect the rate.
type retryTimer struct {
	readAt  uint64   // the number of the next deletion when waiting was read
	waiting []string // the streams of the postponed deletions, sorted
	last    string   // the one that was retried last
	rounds  int      // the number of full rounds that it has inherited
	pause   time.Duration
	due     time.Time // zero until the next retry is scheduled
}

// schedule sets the time of the next retry.
func (t *retryTimer) schedule() {
	if t.last != "" && !slices.Contains(t.waiting, t.last) { // It has succeeded, so the others probably will too.
		t.pause = 0
	} else {
		t.pause = min(max(2*t.pause, minRetryPause), time.Duration(1+t.rounds)*maxRetryPause)
	}
	t.due = time.Now().Add(t.pause)
}

// retryPostponed requests the retry of a postponed deletion, if that is due and no other deletion is waiting.
func (d *Deleter) retryPostponed(ctx context.Context) error {
	t := &d.retries
	next, current, _ := d.gate.snapshot()
	switch {
	case next == 1 || current.Phase != deletion.Absent:
		return nil
	case !d.leads():
		*t = retryTimer{}
	case t.readAt != next:
		postponed, err := d.cfg.Holdings.Postponed(ctx)
		if err != nil {
			return err
		}
		t.readAt = next
		t.waiting = slices.Sorted(maps.Keys(postponed))
	}
	d.postponed.Store(len(t.waiting) > 0)
	if len(t.waiting) == 0 {
		*t = retryTimer{readAt: t.readAt}
		return nil
	}
	if t.due.IsZero() {
		t.schedule()
	}
	if time.Now().Before(t.due) || d.fittingCommands() < minCommands {
		return nil
	}
	t.due = time.Time{}
	t.last = t.waiting[max(slices.IndexFunc(t.waiting, func(stream string) bool { return stream > t.last }), 0)]
	return d.requestRetry(ctx, t.last)
}

func (d *Deleter) requestRetry(ctx context.Context, stream string) error {
	first, err := logread.Required(d.gate.log, stream).FirstFact(ctx)
	original, ok := first.Fact.(*eventv1.DeletionRequested)
	if !ok {
		return cmp.Or(err, fmt.Errorf("%w: %s does not begin with its request", events.ErrMalformed, stream))
	}
	retry := proto.CloneOf(original)
	retry.Retries = original.Number
	if _, err := d.Request(ctx, retry); err != nil {
		return err
	}
	return d.gate.catchUp(ctx)
}

// inherit queues the blobs of the rounds that the latest attempt at a postponed deletion has left incomplete. They need
// new rounds, because other work may have stored them again.
func (d *Deleter) inherit(ctx context.Context, number uint64) error {
	postponed, err := d.cfg.Holdings.Postponed(ctx)
	if err != nil {
		return err
	}
	var left [][32]byte
	collect := func(s deletion.State, fact events.Fact) (deletion.State, error) {
		if f, _ := fact.(*eventv1.ErasureCompleted); f.GetIncomplete() {
			left = append(left, s.Sums...)
		}
		return deletion.Evolve(s, fact)
	}
	if latest, ok := postponed[deletion.Address(number).Stream()]; ok {
		if _, err := logread.Fold(ctx, logread.Required(d.gate.log, latest), deletion.State{}, collect); err != nil {
			return err
		}
	}
	// An attempt that was interrupted has listed some blobs twice.
	slices.SortFunc(left, func(a, b [32]byte) int { return bytes.Compare(a[:], b[:]) })
	d.attempt.unannounced = slices.Compact(left)
	d.attempt.inherited = true
	d.retries.rounds = len(d.attempt.unannounced) / deletion.MaxRound
	return nil
}
