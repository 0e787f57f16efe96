package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// policyAddress is the deployment's one policy.
var policyAddress = actors.Address{Room: actors.PolicyType, ID: policy.ID}

// policyCache holds the policy as it stands. Facts replace it; nobody changes it in place.
type policyCache struct {
	latest  atomic.Pointer[versionedPolicy]
	changes atomic.Uint64 // that changed it, as far as this process has heard
	loaded  atomic.Uint64 // how many of them now has
	mu      sync.Mutex    // held by who reads it; whoever needs the policy meanwhile waits
}

// standing is a policy and its version: the revision of its fact plus one.
type versionedPolicy struct {
	policy   *eventv1.Policy
	version  uint64
	defaults map[eventv1.JobKind]*eventv1.JobPolicy // of jobs without wishes
}

// changed notes that a fact has changed the policy.
func (c *policyCache) invalidate() { c.changes.Add(1) }

// current is the policy, read anew when a fact has changed it.
func (c *policyCache) current(ctx context.Context, log Log) (versionedPolicy, error) {
	if c.loaded.Load() != c.changes.Load() {
		if err := c.reload(ctx, log); err != nil {
			return versionedPolicy{}, err
		}
	}
	return *c.latest.Load(), nil
}

func (c *policyCache) reload(ctx context.Context, log Log) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	facts := c.changes.Load()
	if c.loaded.Load() == facts {
		return nil
	}
	if err := c.load(ctx, log); err != nil {
		return err
	}
	c.loaded.Store(facts)
	return nil
}

// offer takes a policy unless a later one is there.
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

// load reads the last policy that was set, or takes the built-in one.
func (c *policyCache) load(ctx context.Context, log Log) error {
	for r, err := range log.Read(ctx, policyAddress.Stream(), events.Span{Back: true, Limit: 1}) {
		if errors.Is(err, events.ErrNotFound) {
			break
		}
		if err != nil {
			return err
		}
		fact, err := events.Decode(r)
		if err != nil {
			return err
		}
		changed, ok := fact.(*eventv1.PolicyChanged)
		if !ok {
			return fmt.Errorf("%w: %s in the policy's stream", events.ErrMalformed, r.Type)
		}
		c.storeIfNewer(newVersionedPolicy(changed.Policy, r.Rev+1))
	}
	if c.latest.Load() == nil {
		builtin := newVersionedPolicy(policy.Default(), 0)
		c.latest.CompareAndSwap(nil, &builtin)
	}
	return nil
}

// GetPolicy shows the policy as it stands.
func (a *API) GetPolicy(ctx context.Context, _ *operatorv1.GetPolicyRequest) (*operatorv1.GetPolicyResponse, error) {
	current, err := a.policies.current(ctx, a.deps.Log)
	return &operatorv1.GetPolicyResponse{Policy: current.policy}, err
}

// ChangePolicy replaces the policy. Jobs that were submitted keep theirs.
func (a *API) ChangePolicy(ctx context.Context, req *operatorv1.ChangePolicyRequest) (*operatorv1.ChangePolicyResponse, error) {
	if req.Policy == nil {
		return nil, invalidField("policy", "is needed")
	}
	if err := checkReason(req.Reason, true); err != nil {
		return nil, err
	}
	_, err := a.deps.Orchestrator.Do(ctx, policyAddress, &eventv1.Command{Kind: &eventv1.Command_ChangePolicy{
		ChangePolicy: &eventv1.ChangePolicy{Policy: req.Policy, By: callerOf(ctx).name, Reason: req.Reason},
	}})
	if err != nil {
		return nil, err
	}
	a.policies.invalidate()
	return &operatorv1.ChangePolicyResponse{}, nil
}

// resolve makes the policy of one job: the deployment's for its kind, with the client's wishes within their bounds. The
// result may be shared: nobody changes it.
func (s versionedPolicy) resolve(kind eventv1.JobKind, overrides *operatorv1.PolicyOverrides) (*eventv1.JobPolicy, error) {
	if overrides == nil {
		if p := s.defaults[kind]; p != nil {
			return p, nil
		}
	}
	p, err := policy.Resolve(s.policy, kind, overrides)
	if err != nil {
		return nil, err
	}
	p.Version, p.OutputLimit = s.version, cmp.Or(p.OutputLimit, s.policy.GetMaxOutputBytes())
	return p, nil
}

// newStanding resolves the policies of jobs without wishes once. A kind whose policy is out of bounds is left out: the
// job that asks for it is told.
func newVersionedPolicy(p *eventv1.Policy, version uint64) versionedPolicy {
	s := versionedPolicy{policy: p, version: version, defaults: map[eventv1.JobKind]*eventv1.JobPolicy{}}
	for kind := range eventv1.JobKind_name {
		kind := eventv1.JobKind(kind)
		if job, err := policy.Resolve(p, kind, nil); err == nil {
			job.Version = version
			job = proto.CloneOf(job) // the policy that people see has this limit once
			job.OutputLimit = cmp.Or(job.OutputLimit, p.GetMaxOutputBytes())
			s.defaults[kind] = job
		}
	}
	return s
}
