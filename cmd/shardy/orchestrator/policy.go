package orchestrator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/gateway/apischema"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var policyAddress = actors.Address{Room: actors.PolicyType, ID: policy.ID}

// currentPolicy holds the policy that is in force. It is safe for concurrent use.
type currentPolicy struct {
	policy atomic.Pointer[eventv1.Policy]
}

// Load returns the policy, which the caller must not modify.
func (p *currentPolicy) Load() *eventv1.Policy { return p.policy.Load() }

func (p *currentPolicy) requiresInvitation() bool { return p.Load().GetRequireInvitation() }

// read loads the current policy from the log, or the built-in policy if the log has none.
func (p *currentPolicy) read(ctx context.Context, log events.Log) error {
	p.policy.Store(policy.Default())
	last, err := logread.Optional(log, policyAddress.Stream()).LastFact(ctx)
	if err != nil {
		return fmt.Errorf("policy: %w", err)
	}
	if last.Fact != nil {
		p.observe(policyAddress, []events.Fact{last.Fact})
	}
	return nil
}

func (p *currentPolicy) observe(to actors.Address, facts []events.Fact) {
	if to != policyAddress {
		return
	}
	for _, f := range facts {
		if changed, ok := f.(*eventv1.PolicyChanged); ok {
			p.policy.Store(changed.Policy)
		}
	}
}

// configuredPolicy returns the policy that the configuration asks for, or nil.
func (o *Orchestrator) configuredPolicy() *eventv1.Policy {
	p, _ := apischema.Keep(o.cfg.Policy, o.policy.Load(), cmp.Or(o.cfg.PolicyFields, apischema.Added))
	return p
}

// A commander sends a command to an entity, and returns when its facts are durable.
type commander interface {
	Do(context.Context, actors.Address, *eventv1.Command) (any, error)
}

// applyPolicy makes the configured policy, if any, the current one. It waits while the log is
// unavailable.
func applyPolicy(ctx context.Context, to commander, configured, current *eventv1.Policy) error {
	if configured == nil || proto.Equal(configured, current) {
		return nil
	}
	change := &eventv1.Command{Kind: &eventv1.Command_ChangePolicy{
		ChangePolicy: &eventv1.ChangePolicy{Policy: configured, By: "configuration", Reason: "configured at startup"},
	}}
	for {
		// A repetition is harmless, because a change to the current policy records nothing.
		if _, err := to.Do(ctx, policyAddress, change); !errors.Is(err, events.ErrUnavailable) {
			return err
		}
		if err := ctxtime.Sleep(ctx, 250*time.Millisecond); err != nil {
			return err
		}
	}
}
