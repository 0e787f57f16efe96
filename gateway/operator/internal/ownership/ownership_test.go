package ownership

import (
	"context"
	"crypto/sha256"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/projections/holdings"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// watchedLog notes that an index of holdings was asked.
type watchedLog struct {
	*memlog.Log
	asked bool
}

func (l *watchedLog) Head(ctx context.Context) (events.Position, error) {
	l.asked = true
	return l.Log.Head(ctx)
}

func TestHoldingsAreAskedOnlyForTenantsWithDeletion(t *testing.T) {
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

	r, watched := New(log, nil, nil), &watchedLog{Log: log}
	r.Follow(func() uint64 { return 1 }, holdings.New(watched, nil))
	if owns, err := r.Owns(t.Context(), sum, "bob", Everyone); !owns || err != nil || watched.asked {
		t.Errorf("bob owns it: %t, %v; the holdings were asked: %t", owns, err, watched.asked)
	}
	if owns, err := r.Owns(t.Context(), sum, "ann", Everyone); owns || err != nil {
		t.Errorf("ann owns it: %t, %v", owns, err)
	}
}
