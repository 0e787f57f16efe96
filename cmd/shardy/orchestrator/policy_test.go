package orchestrator

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// failingPolicyEntity fails every command until a given time, and then records the policy.
type failingPolicyEntity struct {
	err      error
	until    time.Time
	recorded *eventv1.Policy
}

func (e *failingPolicyEntity) Do(_ context.Context, _ actors.Address, cmd *eventv1.Command) (any, error) {
	if time.Now().Before(e.until) {
		return nil, e.err
	}
	e.recorded = cmd.GetChangePolicy().GetPolicy()
	return nil, nil
}

func TestConfiguredPolicyWaitsOnlyForAnOutage(t *testing.T) {
	configured := policy.Default()
	configured.RingerPerMillion++
	for _, c := range []struct {
		name    string
		failure error
		lasts   time.Duration
		want    error
	}{
		{"an election", events.ErrUnavailable, 5 * time.Second, nil},
		{"a refusal", events.ErrDenied, 5 * time.Second, events.ErrDenied},
		{"an outage that outlasts the process", events.ErrUnavailable, time.Hour, context.DeadlineExceeded},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				entity := &failingPolicyEntity{err: c.failure, until: time.Now().Add(c.lasts)}
				if err := applyPolicy(ctx, entity, configured, policy.Default()); !errors.Is(err, c.want) {
					t.Fatalf("applyPolicy returned %v, want %v", err, c.want)
				}
				if got, want := proto.Equal(entity.recorded, configured), c.want == nil; got != want {
					t.Errorf("policy recorded: %t, want %t", got, want)
				}
			})
		})
	}
}
