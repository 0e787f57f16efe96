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

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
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
	errNoSpace  = errors.New("the disk has no space for its events; enlarge it, or delete work with fewer and larger jobs")
	errUnpurged = errors.New("some of its content is still in the log's files")
	errSkipped  = errors.New("some of its jobs, pipelines or uploads have not given up their content")
)

// stopsAllDeletions reports whether a later deletion would fare no better than the call that has returned err.
func stopsAllDeletions(ctx context.Context, err error) bool {
	return ctx.Err() != nil || errors.Is(err, events.ErrUnavailable) || errors.Is(err, host.ErrBusy)
}

// noteFailure records a failure at an address, and reports whether its failures have lasted for skipAfter.
func (a *attempt) noteFailure(at actors.Address) (skip bool) {
	a.failing[at] = cmp.Or(a.failing[at], time.Now())
	return time.Since(a.failing[at]) >= skipAfter
}

// movesOn reports whether an erasure with the given outcome has succeeded, or has failed for long enough.
func (d *Deleter) movesOn(ctx context.Context, s *deletion.State, failure error) bool {
	a := &d.attempt
	at := deletion.Address(a.number)
	if failure != nil {
		if stopsAllDeletions(ctx, failure) {
			return false
		}
		skip := a.noteFailure(at)
		if !skip {
			return false
		}
		d.logSkipped(s, failure)
	}
	delete(a.failing, at)
	return true
}

func (d *Deleter) logSkipped(s *deletion.State, failure error) {
	d.cfg.Logger.Error("a part of a deletion has failed, and will be retried", "deletion", s.ID, "error", failure)
}

// postpone ends a deletion that still has work to do.
func (d *Deleter) postpone(ctx context.Context, s *deletion.State, cause error) error {
	if err := d.purge(ctx, s); err != nil { // The retry purges again.
		cause = fmt.Errorf("%w: %w", cause, err)
	}
	totals, err := d.cfg.Holdings.Totals(ctx, s.Request)
	if err != nil {
		return err
	}
	err = d.command(ctx, s.Request.Number, &eventv1.Command{Kind: &eventv1.Command_FinishDeletion{
		FinishDeletion: &eventv1.FinishDeletion{Node: d.cfg.Node, Totals: totals, Incomplete: true},
	}})
	if err != nil {
		clear(d.attempt.skipped)
		return fmt.Errorf("%w, and it cannot be postponed: %w", cause, err)
	}
	d.cfg.Logger.Error("a deletion is postponed", "deletion", s.ID, "error", cause)
	return nil
}

// A requester is the origin of a deletion. Each has its own retryTimer, so that users do not wait for automatic retries.
type requester int

const (
	byUser requester = iota
	byRetention
	byCleanup
	numRequesters
)

func requesterOf(r *eventv1.DeletionRequested) requester {
	switch {
	case deletion.IsCleanup(r):
		return byCleanup
	case r.Scope == eventv1.DeletionScope_DELETION_SCOPE_RETENTION:
		return byRetention
	}
	return byUser
}

// A backlog holds the postponed deletions.
type backlog struct {
	readAt   uint64                                // the number of the next deletion when they were read
	requests map[string]*eventv1.DeletionRequested // by stream
	timers   [numRequesters]retryTimer
}

// hasRetention reports whether the enforcement of a tenant's retention period is postponed.
func (b *backlog) hasRetention(tenant string) bool {
	ofTenant := func(stream string) bool { return b.requests[stream].Tenant == tenant }
	return slices.ContainsFunc(b.timers[byRetention].waiting, ofTenant)
}

// A retryTimer says when to retry which postponed deletion. They take turns, so their number does not affect the rate.
type retryTimer struct {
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

// readBacklog brings the backlog up to date. next is the number of the next deletion.
func (d *Deleter) readBacklog(ctx context.Context, next uint64) error {
	postponed, err := d.cfg.Holdings.Postponed(ctx)
	if err != nil {
		return err
	}
	b := backlog{readAt: next, requests: map[string]*eventv1.DeletionRequested{}, timers: d.backlog.timers}
	for i := range b.timers {
		b.timers[i].waiting = nil
	}
	for _, stream := range slices.Sorted(maps.Keys(postponed)) {
		r := d.backlog.requests[stream]
		if r == nil {
			first, err := logread.Required(d.gate.log, stream).FirstFact(ctx)
			r, _ = first.Fact.(*eventv1.DeletionRequested)
			if r == nil {
				return cmp.Or(err, fmt.Errorf("%w: %s does not begin with its request", events.ErrMalformed, stream))
			}
		}
		b.requests[stream] = r
		t := &b.timers[requesterOf(r)]
		t.waiting = append(t.waiting, stream)
	}
	d.backlog = b
	return nil
}

// retryPostponed requests the retry of a postponed deletion, if that is due and no other deletion is waiting.
func (d *Deleter) retryPostponed(ctx context.Context) error {
	next, current, _ := d.gate.snapshot()
	switch {
	case next == 1 || current.Phase != deletion.Absent:
		return nil
	case !d.leads():
		d.backlog = backlog{}
	case d.backlog.readAt != next:
		if err := d.readBacklog(ctx, next); err != nil {
			return err
		}
	}
	d.postponed.Store(len(d.backlog.requests) > 0)
	for by := range numRequesters {
		t := &d.backlog.timers[by]
		if len(t.waiting) == 0 {
			*t = retryTimer{}
			continue
		}
		if t.due.IsZero() {
			t.schedule()
		}
		// A cleanup erases states without any command, so it also helps on a full disk.
		if time.Now().Before(t.due) || by != byCleanup && d.fittingCommands() < minCommands {
			continue
		}
		t.due = time.Time{}
		t.last = t.waiting[max(slices.IndexFunc(t.waiting, func(stream string) bool { return stream > t.last }), 0)]
		return d.requestRetry(ctx, d.backlog.requests[t.last])
	}
	return nil
}

// requestRetry repeats a request. An automatic one also covers all that has expired since, because it may have kept
// others from being requested.
func (d *Deleter) requestRetry(ctx context.Context, original *eventv1.DeletionRequested) error {
	retry := proto.CloneOf(original)
	switch requesterOf(original) {
	case byCleanup:
		retry.BeforeUs = time.Now().UnixMicro()
	case byRetention:
		period, err := d.periodOf(ctx, original.Tenant)
		if err != nil {
			return err
		}
		retry = retentionRequest(original.Tenant, period)
	}
	retry.Retries = original.Number
	if _, err := d.Request(ctx, retry); err != nil {
		return err
	}
	return d.gate.catchUp(ctx)
}

// inherit queues the blobs of the rounds that the latest attempt at a postponed deletion has left incomplete. They need
// new rounds, because other work may have stored them again.
func (d *Deleter) inherit(ctx context.Context, retry *eventv1.DeletionRequested) error {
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
	if latest, ok := postponed[deletion.Address(retry.Retries).Stream()]; ok {
		if _, err := logread.Fold(ctx, logread.Required(d.gate.log, latest), deletion.State{}, collect); err != nil {
			return err
		}
	}
	d.attempt.inherited = withoutRepetitions(left) // An attempt that was interrupted has listed some blobs twice.
	d.attempt.hasInherited = true
	d.backlog.timers[requesterOf(retry)].rounds = len(d.attempt.inherited) / deletion.MaxRound
	return nil
}

// withoutRepetitions removes all but the first occurrence of each hash. It keeps their order, which is that of the log.
func withoutRepetitions(sums [][32]byte) [][32]byte {
	order := make([]int32, len(sums)) // A map would take several times the memory.
	for i := range order {
		order[i] = int32(i)
	}
	slices.SortFunc(order, func(a, b int32) int {
		return cmp.Or(bytes.Compare(sums[a][:], sums[b][:]), cmp.Compare(a, b))
	})
	order = slices.CompactFunc(order, func(a, b int32) bool { return sums[a] == sums[b] })
	slices.Sort(order)
	for i, first := range order {
		sums[i] = sums[first]
	}
	return sums[:len(order)]
}

// announceInherited begins a round with the first of the inherited blobs.
func (d *Deleter) announceInherited(ctx context.Context, number uint64, s *deletion.State) error {
	a := &d.attempt
	n := min(len(a.inherited), deletion.MaxRound)
	if err := d.announce(ctx, number, s.Round+1, 0, a.inherited[:n]); err != nil {
		return err
	}
	a.inherited = a.inherited[n:]
	if len(a.inherited) == 0 {
		a.inherited = nil // This frees the list.
	}
	return nil
}
