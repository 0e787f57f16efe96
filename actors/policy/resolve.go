package policy

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/allowance"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ForKind returns the deployment's policy for jobs of the given kind. An unspecified kind means
// standard.
func ForKind(p *eventv1.Policy, kind eventv1.JobKind) (*eventv1.JobPolicy, error) {
	switch kind {
	case eventv1.JobKind_JOB_KIND_UNSPECIFIED, eventv1.JobKind_JOB_KIND_STANDARD:
		return p.GetStandard(), nil
	case eventv1.JobKind_JOB_KIND_STRESS:
		return p.GetStress(), nil
	case eventv1.JobKind_JOB_KIND_LITE_TEST:
		return p.GetLiteTest(), nil
	}
	return nil, invalid("job kind %d is unknown", kind)
}

// Resolve returns the policy of one job: the deployment's policy for its kind, with the job's
// overrides applied. The overrides may be nil, and zero fields override nothing.
//
// A job may request more certainty than the deployment's policy but never less, and never more work
// than the deployment allows. Redundancy and margin must lie between the deployment's values and
// its max_replicas. The setting value (the weight of a wrong result) can only be raised, in_turn
// can only be switched on, and all other settings can only be lowered.
//
// The caller must not modify the result, which may be the deployment's own policy.
func Resolve(p *eventv1.Policy, kind eventv1.JobKind, o *operatorv1.PolicyOverrides) (*eventv1.JobPolicy, error) {
	deployed, err := ForKind(p, kind)
	if err != nil {
		return nil, err
	}
	if err := CheckJob(deployed); err != nil {
		return nil, fmt.Errorf("deployment: %w", err)
	}
	if o == nil {
		return deployed, nil
	}
	return override(deployed, o)
}

// ResolveStage is like [Resolve] for a stage of a pipeline. bounded says whether the pipeline has a
// bound on its wrong chunks, which the referee's sample establishes whatever the votes are. The stage
// then needs no allowance, and may have a single replica unless the deployment forbids that.
func ResolveStage(
	p *eventv1.Policy, kind eventv1.JobKind, o *operatorv1.PolicyOverrides, bounded bool,
) (*eventv1.JobPolicy, error) {
	deployed, err := Resolve(p, kind, nil)
	if err != nil || o == nil {
		return deployed, err
	}
	if bounded {
		o = proto.CloneOf(o)
		o.MaxWrongPerMillion = min(o.MaxWrongPerMillion, deployed.MaxWrongPerMillion)
	}
	switch {
	case o.Redundancy != 1:
	case bounded && !p.ForbidSingleReplica:
		deployed = proto.CloneOf(deployed)
		deployed.Redundancy = 1
		deployed.Margin = 1
	case deployed.Redundancy > 1:
		remedy := "a single replica requires a bound: set max_wrong_per_million (--max-wrong-per-million)"
		if p.ForbidSingleReplica {
			remedy = "its policy has forbid_single_replica"
		}
		return nil, invalid("redundancy 1: the deployment allows %d to %d; %s",
			deployed.Redundancy, deployed.MaxReplicas, remedy)
	}
	return override(deployed, o)
}

// override returns a copy of a valid policy with the overrides applied.
func override(deployed *eventv1.JobPolicy, o *operatorv1.PolicyOverrides) (*eventv1.JobPolicy, error) {
	job := proto.CloneOf(deployed)
	overrides := [...]struct {
		name      string
		requested uint32
		to        *uint32
		from, up  uint32
	}{
		{
			name:      "redundancy",
			requested: o.Redundancy,
			to:        &job.Redundancy,
			from:      deployed.Redundancy,
			up:        deployed.MaxReplicas,
		},
		{name: "margin", requested: o.Margin, to: &job.Margin, from: deployed.Margin, up: deployed.MaxReplicas},
		{name: "max_replicas", requested: o.MaxReplicas, to: &job.MaxReplicas, from: 1, up: deployed.MaxReplicas},
		{name: "max_attempts", requested: o.MaxAttempts, to: &job.MaxAttempts, from: 1, up: deployed.MaxAttempts},
		{name: "ack_timeout_ms", requested: o.AckTimeoutMs, to: &job.AckTimeoutMs, from: 1, up: deployed.AckTimeoutMs},
		{
			name: "max_execution_timeout_ms", requested: o.MaxExecutionTimeoutMs, to: &job.MaxExecutionTimeoutMs,
			from: 1, up: deployed.MaxExecutionTimeoutMs,
		},
		{
			name:      "max_wrong_per_million",
			requested: o.MaxWrongPerMillion,
			to:        &job.MaxWrongPerMillion,
			from:      1,
			up:        deployed.MaxWrongPerMillion,
		},
		{name: "value", requested: o.Value, to: &job.Value, from: max(deployed.Value, 1), up: allowance.MaxValue},
	}
	if (o.MaxWrongPerMillion > 0 || o.Value > 0) && deployed.MaxWrongPerMillion == 0 {
		return nil, invalid("max_wrong_per_million and value cannot be set, because the deployment's policy has no max_wrong_per_million and decides by votes alone")
	}
	for _, w := range overrides {
		if w.requested == 0 {
			continue
		}
		if w.requested < w.from || w.requested > w.up {
			return nil, invalid("%s %d: the deployment allows %d to %d", w.name, w.requested, w.from, w.up)
		}
		*w.to = w.requested
	}
	job.InTurn = job.InTurn || o.InTurn
	job.MinExecutionTimeoutMs = min(job.MinExecutionTimeoutMs, job.MaxExecutionTimeoutMs)
	if err := CheckJob(job); err != nil { // For example, max_replicas may now be below redundancy.
		return nil, err
	}
	return job, nil
}
