package operator

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/gateway/apischema"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// policyAddress is the address of the deployment's single policy entity.
var policyAddress = actors.Address{Room: actors.PolicyType, ID: policy.ID}

// policyCache holds the current policy. A change replaces the cached value, which is never modified
// in place.
type policyCache struct {
	log     Log
	latest  atomic.Pointer[versionedPolicy]
	changes atomic.Uint64 // number of policy changes that this process has observed
	loaded  atomic.Uint64 // number of those changes that latest reflects
	mu      sync.Mutex    // held during a reload, so that concurrent callers wait for the new policy
}

// versionedPolicy is a policy and its version, which is the revision of its fact plus one.
type versionedPolicy struct {
	policy   *eventv1.Policy
	version  uint64
	defaults map[eventv1.JobKind]*eventv1.JobPolicy // resolved policies for jobs without overrides
}

// invalidate marks the cached policy as stale.
func (c *policyCache) invalidate() { c.changes.Add(1) }

// current returns the policy, reloading it first if it is stale.
func (c *policyCache) current(ctx context.Context) (versionedPolicy, error) {
	if c.loaded.Load() != c.changes.Load() {
		if err := c.reload(ctx); err != nil {
			return versionedPolicy{}, err
		}
	}
	return *c.latest.Load(), nil
}

func (c *policyCache) reload(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	facts := c.changes.Load()
	if c.loaded.Load() == facts {
		return nil
	}
	if err := c.load(ctx); err != nil {
		return err
	}
	c.loaded.Store(facts)
	return nil
}

// storeIfNewer caches a policy unless the same or a later version is cached.
func (c *policyCache) storeIfNewer(next versionedPolicy) {
	for {
		old := c.latest.Load()
		if old != nil && old.version >= next.version {
			return
		}
		if c.latest.CompareAndSwap(old, &next) {
			return
		}
	}
}

// load reads the most recent policy from the log. If none was ever set, it uses the built-in
// default.
func (c *policyCache) load(ctx context.Context) error {
	last, err := logread.Optional(c.log, policyAddress.Stream()).LastFact(ctx)
	if err != nil {
		return err
	}
	if last.Fact != nil {
		changed, ok := last.Fact.(*eventv1.PolicyChanged)
		if !ok {
			return fmt.Errorf("%w: %s in the policy's stream", events.ErrMalformed, last.Type)
		}
		c.storeIfNewer(newVersionedPolicy(changed.Policy, last.Rev+1))
	}
	if c.latest.Load() == nil {
		builtin := newVersionedPolicy(policy.Default(), 0)
		c.latest.CompareAndSwap(nil, &builtin)
	}
	return nil
}

// GetPolicy returns the current policy.
func (svc *systemService) GetPolicy(
	ctx context.Context, _ *operatorv1.GetPolicyRequest,
) (*operatorv1.GetPolicyResponse, error) {
	current, err := svc.policies.current(ctx)
	return &operatorv1.GetPolicyResponse{Policy: apischema.Mark(current.policy)}, err
}

// ChangePolicy replaces the policy. Jobs that were already submitted keep the policy that they were
// given.
func (svc *systemService) ChangePolicy(
	ctx context.Context, req *operatorv1.ChangePolicyRequest,
) (*operatorv1.ChangePolicyResponse, error) {
	if req.Policy == nil {
		return nil, invalidField("policy", "is required")
	}
	if err := checkReason(req.Reason, true); err != nil {
		return nil, err
	}
	next, err := svc.keepUnstated(ctx, req)
	if err != nil {
		return nil, err
	}
	_, err = svc.orchestrator.Do(ctx, policyAddress, &eventv1.Command{Kind: &eventv1.Command_ChangePolicy{
		ChangePolicy: &eventv1.ChangePolicy{Policy: next, By: callerOf(ctx).name, Reason: req.Reason},
	}})
	if err != nil {
		return nil, err
	}
	svc.policies.invalidate()
	return &operatorv1.ChangePolicyResponse{}, nil
}

// noteStatedFields completes a request from its JSON form, which shows whether a zero was sent.
func noteStatedFields(req *operatorv1.ChangePolicyRequest, text []byte) error {
	var body struct{ Policy map[string]any }
	if err := json.Unmarshal(text, &body); err != nil {
		return err
	}
	req.StatedFields = cmp.Or(req.StatedFields, apischema.Stated(body.Policy))
	return nil
}

// keepUnstated returns the request's policy, with the current values of the fields that its sender may not know.
func (svc *systemService) keepUnstated(
	ctx context.Context, req *operatorv1.ChangePolicyRequest,
) (*eventv1.Policy, error) {
	if err := svc.policies.load(ctx); err != nil { // Another member may just have changed the policy.
		return nil, notExecuted{err}
	}
	current := svc.policies.latest.Load()
	stated := cmp.Or(req.StatedFields, apischema.Implied(req.Policy))
	next, kept := apischema.Keep(req.Policy, current.policy, stated)
	if stated != "" || len(kept) == 0 {
		return next, nil
	}
	// Some earlier clients know these fields but cannot state them. If the request changes nothing else, its purpose
	// may be to end the deletion of content, and it must not appear to succeed.
	change := &eventv1.Command{Kind: &eventv1.Command_ChangePolicy{ChangePolicy: &eventv1.ChangePolicy{Policy: next}}}
	d, err := policy.Decide(policy.State{Policy: current.policy, Version: current.version}, change)
	if err == nil && len(d.Facts) == 0 {
		return nil, invalidField("stated_fields", "is empty, so the policy keeps its "+strings.Join(kept, " and ")+
			", and nothing has changed: to reset a field, name it here, or use the CLI of the orchestrator's release")
	}
	return next, err
}

// resolve returns the policy for one job: the deployment's policy for its kind, with the client's
// overrides applied within their bounds. The result may be shared and must not be modified.
func (s versionedPolicy) resolve(
	kind eventv1.JobKind, overrides *operatorv1.PolicyOverrides,
) (*eventv1.JobPolicy, error) {
	if overrides == nil {
		if p := s.defaults[kind]; p != nil {
			return p, nil
		}
	}
	p, err := policy.Resolve(s.policy, kind, overrides)
	if err != nil {
		return nil, err
	}
	return s.complete(p), nil
}

// resolveStage is like resolve for the jobs of a pipeline. See [policy.ResolveStage].
func (s versionedPolicy) resolveStage(
	kind eventv1.JobKind, overrides *operatorv1.PolicyOverrides, bounded bool,
) (*eventv1.JobPolicy, error) {
	if overrides == nil {
		return s.resolve(kind, nil)
	}
	p, err := policy.ResolveStage(s.policy, kind, overrides, bounded)
	if err != nil {
		return nil, err
	}
	return s.complete(p), nil
}

// complete sets the fields of a job's policy that follow from the deployment's, and returns it.
func (s versionedPolicy) complete(p *eventv1.JobPolicy) *eventv1.JobPolicy {
	p.Version = s.version
	p.OutputLimit = cmp.Or(p.OutputLimit, s.policy.GetMaxOutputBytes())
	return p
}

// newVersionedPolicy resolves the policies for jobs without overrides in advance. A kind whose
// policy is invalid is omitted, so that resolve reports the error when a job of that kind is
// submitted.
func newVersionedPolicy(p *eventv1.Policy, version uint64) versionedPolicy {
	s := versionedPolicy{policy: p, version: version, defaults: map[eventv1.JobKind]*eventv1.JobPolicy{}}
	for kind := range eventv1.JobKind_name {
		kind := eventv1.JobKind(kind)
		if job, err := policy.Resolve(p, kind, nil); err == nil {
			job.Version = version
			// Resolve may return part of p, which GetPolicy shows. Copy it before setting the
			// output limit.
			job = proto.CloneOf(job)
			job.OutputLimit = cmp.Or(job.OutputLimit, p.GetMaxOutputBytes())
			s.defaults[kind] = job
		}
	}
	return s
}
