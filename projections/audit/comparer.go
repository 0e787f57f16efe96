package audit

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// policyComparer does the work of [WhatIf] for one partition of the log: it compares each job's
// recorded outcome with its outcome under the alternative policies. It is used by a single
// goroutine.
type policyComparer struct {
	log          Streams
	accounts     []AltAccount
	alternatives []Alternative
	maxListed    int // maximum number of jobs to list
	histories    *cache[*jobHistory]
	evicted      map[string]bool // jobs evicted before their verdict; finish reads them again

	jobs, open, cancelled, unreadable, events uint64
	truth                                     Truth
	recorded                                  Account
	// workers holds each worker's counts, by public key. In each slice, index 0 is for the recorded
	// policy and index i+1 for the i-th alternative.
	workers map[string][]workerCounts
}

// workerCounts counts a worker's agreed and contradicted results.
type workerCounts struct{ agreed, contradicted uint64 }

func newPolicyComparer(log Streams, o WhatIfOptions, capacity int) *policyComparer {
	t := &policyComparer{
		log: log, alternatives: o.Alternatives, maxListed: o.MaxListed, accounts: make([]AltAccount, len(o.Alternatives)),
		evicted: make(map[string]bool), workers: make(map[string][]workerCounts),
	}
	t.histories = newCache(capacity, func(*jobHistory) bool { return false }, func(id string, _ *jobHistory) {
		t.evicted[id] = true
	})
	return t
}

func (t *policyComparer) process(_ context.Context, r *events.Record) error {
	t.events++
	id := strings.TrimPrefix(r.Stream, jobPrefix)
	if t.evicted[id] {
		return nil
	}
	l, ok := t.histories.get(id)
	if !ok && r.Rev > 0 && followsVerdict(r) {
		return nil // the job was already compared at its first verdict
	}
	if !ok {
		l = newJobHistory(id)
		t.histories.put(id, l)
	}
	t.fold(l, *r)
	if p := l.state.Phase; p == job.Verified || p == job.Cancelled || p == job.Discarded {
		t.histories.remove(id)
		t.compareJob(l)
	}
	return nil
}

// followsVerdict reports whether r belongs to a later review, reuse or deletion of a job that has ended.
func followsVerdict(r *events.Record) bool {
	f, err := events.Decode(*r)
	switch f.(type) {
	case *eventv1.VerdictReused, *eventv1.CorrectionDelivered, *eventv1.ContentDeleted, *eventv1.SegmentsConfirmed:
		return true
	}
	again, _ := f.(interface{ GetAgain() bool })
	return err == nil && (again != nil && again.GetAgain() || events.Corrects(f))
}

func (t *policyComparer) fold(l *jobHistory, r events.Record) {
	f, err := events.Decode(r)
	if err != nil {
		l.broken = true
		return
	}
	l.apply(f)
}

// finish compares the remaining jobs: those still cached, such as dead letters that were not
// requeued, and those that were evicted.
func (t *policyComparer) finish(ctx context.Context) error {
	for _, h := range t.histories.sorted() {
		t.compareJob(h)
	}
	for _, id := range slices.Sorted(maps.Keys(t.evicted)) {
		l := newJobHistory(id)
		for r, err := range logread.Deletable(t.log, actors.JobAddress(id).Stream()).Records(ctx, events.Span{}) {
			if err != nil {
				return fmt.Errorf("read job %s again: %w", id, err)
			}
			t.fold(l, r)
		}
		t.compareJob(l)
	}
	return nil
}

// compareJob adds one job to the totals of the recorded policy and of each alternative.
func (t *policyComparer) compareJob(l *jobHistory) {
	switch {
	case l.broken || l.state.Spec == nil:
		t.unreadable++
		return
	case segment.Chained(l.state.Spec): // Its segments have the votes.
		return
	case l.state.Phase == job.Open:
		t.open++
		return
	case l.state.Phase == job.Cancelled || l.verdict == nil:
		t.cancelled++
		return
	}
	l.sortOutcomes()
	known := l.truth()
	t.jobs++
	switch known.by {
	case truthReferee:
		t.truth.Referee++
	case truthKnown:
		t.truth.Known++
	case truthMargin:
		t.truth.Margin++
	default:
		t.truth.Unknown++
	}
	t.recorded.add(l.verdict, &l.tally, known)
	t.countWorkers(0, &l.tally)
	for i := range t.alternatives {
		t.tryPolicy(i, l, known)
	}
}

// tryPolicy simulates a job under the i-th alternative.
func (t *policyComparer) tryPolicy(i int, l *jobHistory, known truth) {
	a := &t.accounts[i]
	then, err := l.simulate(overlay(l.policy, policyForKind(t.alternatives[i].Policy, l.state.Spec.GetKind())), known)
	switch {
	case errors.Is(err, errNeedsResults), errors.Is(err, errNeedsReferee):
		a.Wanting++
		a.Missing += then.missing
		if errors.Is(err, errNeedsReferee) {
			a.Unasked++
		}
		then.verdict = nil
	case err != nil:
		a.Refused++
		if a.Why == "" || err.Error() < a.Why {
			a.Why = err.Error()
		}
		return
	}
	a.add(then.verdict, &then.tally, known)
	t.countWorkers(i+1, &then.tally)
	if err != nil {
		return
	}
	same, alike := compareVerdicts(l.verdict, then.verdict)
	a.Resting += boolToCount(same && !alike)
	if !same {
		a.Changed++
		a.Jobs = append(a.Jobs, JobChange{Job: l.id, Recorded: verdictText(l.verdict), Then: verdictText(then.verdict)})
		if len(a.Jobs) >= 4*t.maxListed {
			a.Jobs = firstJobs(a.Jobs, t.maxListed)
		}
	}
}

func firstJobs(jobs []JobChange, most int) []JobChange {
	slices.SortFunc(jobs, func(a, b JobChange) int { return strings.Compare(a.Job, b.Job) })
	return jobs[:min(len(jobs), most)]
}

// add counts a job's final outcome and the totals of all its verdicts.
func (a *Account) add(verdict events.Fact, t *verdictTotals, known truth) {
	a.Executions += t.executions
	a.Fuel += t.fuel
	a.Referee += t.referee
	switch f := verdict.(type) {
	case *eventv1.TaskVerified:
		a.Verified++
	case *eventv1.JobDeadLettered:
		switch f.Reason {
		case eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED:
			a.Failed++
		case eventv1.DeadLetterReason_DEAD_LETTER_REASON_RINGER_FAILED:
			a.Ringers++
		default:
			a.NoVerdict++
		}
	}
	if known.by != truthUnknown && slices.ContainsFunc(t.accepted, func(sum [32]byte) bool { return sum != known.sum }) {
		a.WrongAccepts++
	}
	for i := range t.counted {
		c := &t.counted[i]
		right := known.by != truthUnknown && c.sum == known.sum
		wrong := known.by != truthUnknown && c.sum != known.sum
		switch {
		case c.agreed:
			a.Rewarded++
			a.WronglyRewarded += boolToCount(wrong)
		default:
			a.Contradicted++
			a.WronglyContradicted += boolToCount(right)
		}
	}
}

func boolToCount(is bool) uint64 {
	if is {
		return 1
	}
	return 0
}

// countWorkers adds the agreed and contradicted results in done to each worker's counts for one
// policy. Column 0 is the recorded policy, and column i+1 the i-th alternative.
func (t *policyComparer) countWorkers(column int, done *verdictTotals) {
	for i := range done.counted {
		c := &done.counted[i]
		row := t.workers[string(c.worker)]
		if row == nil {
			row = make([]workerCounts, len(t.alternatives)+1)
			t.workers[string(c.worker)] = row
		}
		if c.agreed {
			row[column].agreed++
		} else {
			row[column].contradicted++
		}
	}
}

// merge adds the totals of another comparer.
func (t *policyComparer) merge(o *policyComparer) {
	t.jobs += o.jobs
	t.open += o.open
	t.cancelled += o.cancelled
	t.unreadable += o.unreadable
	t.events += o.events
	t.truth.Referee += o.truth.Referee
	t.truth.Known += o.truth.Known
	t.truth.Margin += o.truth.Margin
	t.truth.Unknown += o.truth.Unknown
	t.recorded.merge(o.recorded)
	for i := range t.accounts {
		a, b := &t.accounts[i], &o.accounts[i]
		a.Account.merge(b.Account)
		a.Changed += b.Changed
		a.Resting += b.Resting
		a.Wanting += b.Wanting
		a.Missing += b.Missing
		a.Unasked += b.Unasked
		a.Refused += b.Refused
		if b.Why != "" && (a.Why == "" || b.Why < a.Why) {
			a.Why = b.Why
		}
		a.Jobs = append(a.Jobs, b.Jobs...)
	}
	for key, row := range o.workers {
		mine := t.workers[key]
		if mine == nil {
			t.workers[key] = row
			continue
		}
		for i := range mine {
			mine[i].agreed += row[i].agreed
			mine[i].contradicted += row[i].contradicted
		}
	}
}

func (a *Account) merge(b Account) {
	a.Executions += b.Executions
	a.Fuel += b.Fuel
	a.Verified += b.Verified
	a.Failed += b.Failed
	a.NoVerdict += b.NoVerdict
	a.Ringers += b.Ringers
	a.Referee += b.Referee
	a.WrongAccepts += b.WrongAccepts
	a.Rewarded += b.Rewarded
	a.WronglyRewarded += b.WronglyRewarded
	a.Contradicted += b.Contradicted
	a.WronglyContradicted += b.WronglyContradicted
}
