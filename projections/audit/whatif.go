package audit

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// MaxAlternatives is the maximum number of policies in one comparison.
const MaxAlternatives = 32

// ErrAlternatives is returned for a comparison with no policies or more than MaxAlternatives.
var ErrAlternatives = errors.New("want 1 to 32 policies to compare")

// An Alternative is a policy to try. Fields that are zero in the section for a job's kind keep the
// job's recorded values, so an empty policy equals the recorded one.
type Alternative struct {
	Name   string
	Policy *eventv1.Policy
}

// WhatIfOptions configures [WhatIf].
type WhatIfOptions struct {
	Alternatives []Alternative
	// Workers is the number of goroutines. The default is GOMAXPROCS, but at least 2.
	Workers int
	// MaxOpen is the maximum number of jobs kept in memory. Evicted jobs are read again at the end.
	// The default is 200,000.
	MaxOpen int
	// MaxListed is the maximum number of jobs, and of workers, listed per policy. The default is
	// 20.
	MaxListed int
}

// A Comparison shows how a log's decided jobs would have ended under other policies. Its JSON form
// is a documented contract. It is deterministic, except for the timings.
type Comparison struct {
	Jobs       uint64       `json:"jobs"`       // decided jobs, which are the ones compared
	Open       uint64       `json:"open"`       // skipped: not decided yet
	Cancelled  uint64       `json:"cancelled"`  // skipped: cancelled before a verdict
	Unreadable uint64       `json:"unreadable"` // skipped: inconsistent facts
	Truth      Truth        `json:"truth"`
	Recorded   Account      `json:"recorded"`
	Policies   []AltAccount `json:"policies"` // in the order of the alternatives
	Limits     []string     `json:"limits"`
	Events     uint64       `json:"events"` // events read
	Seconds    float64      `json:"seconds"`
	EventsPerS float64      `json:"events_per_s"`

	Horizon *transparency.Horizon `json:"horizon,omitempty"` // nil if the log has its whole history

	Foreign   projections.Foreign   `json:"foreign"` // skipped, and not included in Events
	Retention projections.Retention `json:"retention"`
}

// Truth counts jobs by the source from which their correct result is known.
type Truth struct {
	Referee uint64 `json:"referee"` // the orchestrator ran the chunk itself
	Known   uint64 `json:"known"`   // the job is a ringer with a known answer
	Margin  uint64 `json:"margin"`  // decided by a lead of at least two identity groups
	Unknown uint64 `json:"unknown"`
}

// An Account sums up the outcomes of the jobs under one policy.
type Account struct {
	Executions uint64 `json:"executions"` // results used
	Fuel       uint64 `json:"fuel"`       // total fuel of those results
	Verified   uint64 `json:"verified"`
	Failed     uint64 `json:"failed"`     // jobs whose module failed
	NoVerdict  uint64 `json:"no_verdict"` // jobs with no quorum, or whose slots were all abandoned
	Ringers    uint64 `json:"ringers_failed"`
	Referee    uint64 `json:"referee_runs"`

	WrongAccepts        uint64 `json:"wrong_accepts"`        // jobs that accepted a result known to be wrong
	Rewarded            uint64 `json:"rewarded"`             // results counted as agreed
	WronglyRewarded     uint64 `json:"wrongly_rewarded"`     // rewarded results known to be wrong
	Contradicted        uint64 `json:"contradicted"`         // results counted as contradicted
	WronglyContradicted uint64 `json:"wrongly_contradicted"` // contradicted results known to be correct
}

// AltAccount is the Account of an alternative policy, with its differences from the recorded
// outcomes.
type AltAccount struct {
	Name string `json:"name"`
	Account
	Changed uint64         `json:"changed"`         // jobs with a different result or dead-letter reason
	Resting uint64         `json:"rests_otherwise"` // jobs with the same verdict but a different basis or replicas
	Wanting uint64         `json:"wanting"`         // jobs that the recorded results cannot decide
	Missing uint64         `json:"missing"`         // minimum number of results that those jobs lack
	Unasked uint64         `json:"unasked"`         // those of the Wanting jobs that need an unknown referee result
	Refused uint64         `json:"refused"`         // jobs for which the policy is invalid
	Why     string         `json:"why,omitempty"`   // the error of one such job, the first in sort order
	Jobs    []JobChange    `json:"jobs"`            // the first changed jobs, by ID
	Workers []WorkerChange `json:"workers"`         // workers whose record changes, largest change first
}

// A JobChange is a job whose verdict differs under an alternative policy.
type JobChange struct {
	Job      string `json:"job"`
	Recorded string `json:"recorded"`
	Then     string `json:"then"`
}

// A WorkerChange is a worker whose record differs under an alternative policy.
type WorkerChange struct {
	Worker       string    `json:"worker"`       // public key, hex
	Rewarded     [2]uint64 `json:"rewarded"`     // result counts: recorded, alternative
	Contradicted [2]uint64 `json:"contradicted"` // result counts: recorded, alternative
}

// whatIfLimits lists the assumptions of a comparison.
var whatIfLimits = []string{
	"Workers are assumed to return the same results, in the same order, under every policy.",
	"A result with a lead of two or more is assumed to be correct, although workers that collude could have produced it.",
	"If a verdict rests on one replica or a lead of one, the correct result is unknown, and the job counts as neither right nor wrong.",
	"A referee that was not actually called is assumed to return the correct result, where that is known.",
	"Timeouts and attempt limits are not simulated. Only redundancy, margin, max_replicas, max_wrong_per_million and referee affect a verdict.",
	"Allowances are assumed to be full, so verdicts are checked as often as they would be with honest workers.",
}

// WhatIf decides a log's finished jobs again under other policies, using their recorded results.
func WhatIf(ctx context.Context, log Log, o WhatIfOptions) (Comparison, error) {
	if len(o.Alternatives) == 0 || len(o.Alternatives) > MaxAlternatives {
		return Comparison{}, ErrAlternatives
	}
	if o.MaxListed < 1 {
		o.MaxListed = defaultMaxFound
	}
	return betweenDrops(ctx, log, func(e extent) (Comparison, bool, error) {
		c, err := comparePolicies(ctx, log, o)
		c.Horizon = transparency.HorizonOf(e.base)
		return c, false, err
	})
}

func comparePolicies(ctx context.Context, log Log, o WhatIfOptions) (Comparison, error) {
	opts := Options{Workers: o.Workers, MaxOpen: o.MaxOpen}.withDefaults()
	begun := time.Now()
	comparers := make([]*policyComparer, opts.Workers)
	for i := range comparers {
		comparers[i] = newPolicyComparer(log, o, max(1, opts.MaxOpen/opts.Workers))
	}
	var order findings // discarded; Replay reports these
	var survey projections.Survey
	if err := processInParallel(ctx, ownLog{log, &survey}, events.Filter{Streams: []string{jobPrefix}}, comparers, &order); err != nil {
		return Comparison{}, err
	}
	sum := comparers[0]
	for _, t := range comparers {
		if t != sum {
			sum.merge(t)
		}
	}
	c := sum.comparison(o)
	c.Foreign, c.Retention = survey.Foreign, survey.Limits()
	c.Seconds = time.Since(begun).Seconds()
	if c.Seconds > 0 {
		c.EventsPerS = float64(c.Events) / c.Seconds
	}
	return c, nil
}

// CheckAlternative returns an error if a section of p is invalid even when its unset fields are
// taken from the built-in policy.
func CheckAlternative(p *eventv1.Policy) error {
	base := policy.Default()
	for _, part := range []struct {
		name       string
		base, with *eventv1.JobPolicy
	}{{"standard", base.Standard, p.GetStandard()}, {"stress", base.Stress, p.GetStress()}, {"lite_test", base.LiteTest, p.GetLiteTest()}} {
		laid := overlay(part.base, part.with)
		laid.MaxReplicas = max(laid.MaxReplicas, part.with.GetRedundancy(), part.with.GetMargin())
		if part.with.GetMaxReplicas() > 0 {
			laid.MaxReplicas = part.with.MaxReplicas
		}
		if err := policy.CheckJob(laid); err != nil {
			return fmt.Errorf("%s: %w", part.name, err)
		}
	}
	return nil
}

// overlay returns a copy of base in which the fields that are set in with are replaced.
func overlay(base, with *eventv1.JobPolicy) *eventv1.JobPolicy {
	out := proto.CloneOf(base)
	to := out.ProtoReflect()
	with.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		to.Set(f, v)
		return true
	})
	return out
}

// policyForKind returns the section of p for a kind of job, or nil.
func policyForKind(p *eventv1.Policy, kind eventv1.JobKind) *eventv1.JobPolicy {
	out, err := policy.ForKind(p, kind)
	if err != nil {
		return nil
	}
	return out
}

// comparison returns the final result. All other comparers must have been merged into t.
func (t *policyComparer) comparison(o WhatIfOptions) Comparison {
	c := Comparison{
		Jobs: t.jobs, Open: t.open, Cancelled: t.cancelled, Unreadable: t.unreadable, Truth: t.truth, Recorded: t.recorded,
		Limits: whatIfLimits, Events: t.events,
	}
	for i := range o.Alternatives {
		a := t.accounts[i]
		a.Name = o.Alternatives[i].Name
		a.Jobs = append([]JobChange{}, firstJobs(a.Jobs, o.MaxListed)...)
		a.Workers = t.changedWorkers(i, o.MaxListed)
		c.Policies = append(c.Policies, a)
	}
	return c
}

// changedWorkers returns the workers whose record differs under an alternative, largest change
// first.
func (t *policyComparer) changedWorkers(alt, most int) []WorkerChange {
	out := []WorkerChange{}
	for _, key := range slices.Sorted(maps.Keys(t.workers)) {
		was, then := t.workers[key][0], t.workers[key][alt+1]
		if was != then {
			out = append(out, WorkerChange{
				Worker: hex.EncodeToString([]byte(key)), Rewarded: [2]uint64{was.agreed, then.agreed},
				Contradicted: [2]uint64{was.contradicted, then.contradicted},
			})
		}
	}
	slices.SortStableFunc(out, func(a, b WorkerChange) int {
		return cmp.Or(
			cmp.Compare(distance(b.Contradicted), distance(a.Contradicted)),
			cmp.Compare(distance(b.Rewarded), distance(a.Rewarded)), cmp.Compare(a.Worker, b.Worker),
		)
	})
	return out[:min(len(out), most)]
}

func distance(pair [2]uint64) uint64 { return max(pair[0], pair[1]) - min(pair[0], pair[1]) }

// compareVerdicts reports whether two verdicts have the same outcome (same), and whether they also
// have the same basis and slots (alike). It ignores their times.
func compareVerdicts(a, b events.Fact) (same, alike bool) {
	switch a := a.(type) {
	case *eventv1.TaskVerified:
		b, ok := b.(*eventv1.TaskVerified)
		same = ok && bytes.Equal(a.Checksum, b.Checksum)
		return same, same && a.Basis == b.Basis && slices.Equal(a.Agreeing, b.Agreeing) && slices.Equal(a.Contradicted, b.Contradicted)
	case *eventv1.JobDeadLettered:
		b, ok := b.(*eventv1.JobDeadLettered)
		same = ok && a.Reason == b.Reason && a.Status == b.Status && a.Misfit == b.Misfit
		return same, same && slices.Equal(a.Agreeing, b.Agreeing) && slices.Equal(a.Contradicted, b.Contradicted)
	}
	return false, false
}

// verdictText formats a verdict as one line.
func verdictText(f events.Fact) string {
	switch f := f.(type) {
	case *eventv1.TaskVerified:
		return fmt.Sprintf("verified %s by %s, agreeing %v, contradicted %v", shortHex(f.Checksum), phrase.Of(f.Basis), f.Agreeing, f.Contradicted)
	case *eventv1.JobDeadLettered:
		return fmt.Sprintf("dead letter: %s, agreeing %v, contradicted %v", phrase.Of(f.Reason), f.Agreeing, f.Contradicted)
	}
	return "none"
}
