package host

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/story"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// An old member has no gate, and would leave a claim's size out of the fact.
func TestDeletionWaitsForTheUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradingCluster(t, 2)
		defer u.close()
		h, p := u.members[0].host, policy.Default()
		p.RetentionMs = 1000
		request := &eventv1.DeletionRequested{Number: 1, Scope: eventv1.DeletionScope_DELETION_SCOPE_TENANT, Tenant: "acme"}
		for to, cmd := range map[actors.Address]*eventv1.Command{
			deletion.Address(1):                      story.Command(0, &eventv1.RequestDeletion{Request: request}),
			{Room: actors.PolicyType, ID: policy.ID}: story.Command(0, &eventv1.ChangePolicy{Policy: p, By: "root", Reason: "a test"}),
		} {
			if _, err := h.Do(t.Context(), to, cmd); !errors.Is(err, ErrUpgrading) {
				t.Errorf("%s: %v", to.Stream(), err)
			}
		}
		content := actors.Address{Room: actors.ContentType, ID: strings.Repeat("a", 64)}
		if _, err := h.Do(t.Context(), content, story.Command(0, &eventv1.ClaimContent{Owner: "acme", Size: 7})); err != nil {
			t.Fatal(err)
		}
		if f := lastFact(u, &eventv1.ContentClaimed{}); f.Size != 0 {
			t.Errorf("the claim is %v", f)
		}
	})
}
