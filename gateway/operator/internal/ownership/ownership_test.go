package ownership

import (
	"crypto/sha256"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/projections/holdings"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestDeletionEndsOnlyItsTenantsOwnership(t *testing.T) {
	log := memlog.New()
	defer log.Close()
	write := func(at actors.Address, facts ...events.Fact) {
		drafts, err := events.Encode(events.Origin{ID: events.NewCommandID([]byte(at.ID))}, facts)
		if err == nil {
			_, err = log.Append(t.Context(), at.Stream(), events.Any, drafts...)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	sum := sha256.Sum256([]byte("input"))
	submitted := func(tenant string) events.Fact {
		return &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: tenant, Input: &eventv1.BlobRef{Sha256: sum[:], Size: 5}}}
	}
	write(deletion.Address(1), &eventv1.DeletionRequested{Number: 1, Scope: eventv1.DeletionScope_DELETION_SCOPE_TENANT, Tenant: "ann"})
	write(actors.JobAddress(events.DeriveEntityID([]byte("a"))), submitted("ann"), &eventv1.ContentDeleted{})
	write(actors.JobAddress(events.DeriveEntityID([]byte("b"))), submitted("bob"))

	r := New(log, nil, holdings.New(log, nil), func() uint64 { return 1 })
	for tenant, want := range map[string]bool{"ann": false, "bob": true} {
		if owns, err := r.Owns(t.Context(), sum, tenant, Everyone); owns != want || err != nil {
			t.Errorf("%s owns it: %t, %v", tenant, owns, err)
		}
		if owned, err := r.OwnedBy(t.Context(), tenant); err != nil || owned(sum) != want {
			t.Errorf("the predicate for %s does not return %t: %v", tenant, want, err)
		}
	}
}
