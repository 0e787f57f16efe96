package tenants_test

import (
	"context"
	"crypto/rand"
	"iter"
	"testing"
	"testing/synctest"

	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// testLog counts the reads of single streams.
type testLog struct {
	*memlog.Log
	t     *testing.T
	reads int
}

func newLog(t *testing.T) *testLog {
	l := &testLog{Log: memlog.New(), t: t}
	t.Cleanup(func() { l.Close() })
	return l
}

func (l *testLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	l.reads++
	return l.Log.Read(ctx, stream, span)
}

func (l *testLog) write(stream string, facts ...events.Fact) {
	l.t.Helper()
	drafts, err := events.Encode(events.Origin{ID: events.NewCommandID([]byte(rand.Text())), Command: &eventv1.Command{}}, facts)
	if err == nil {
		_, err = l.Append(l.t.Context(), stream, events.Any, drafts...)
	}
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *testLog) set(name string, s *eventv1.TenantSettings) {
	l.write(tenant.Address(name).Stream(), &eventv1.TenantChanged{Tenant: name, Settings: s})
}

func TestPublishedChangeAppliesAtAnotherMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := newLog(t)
		here, there := tenants.NewDirectory(log, true), tenants.NewDirectory(log, true)
		for i, name := range []string{tenant.Defaults, "acme", "acme"} {
			weight := uint32(i + 2)
			log.set(name, &eventv1.TenantSettings{Weight: &weight})
			if err := here.Publish(t.Context(), name); err != nil {
				t.Fatal(err)
			}
			before := log.reads
			for range 100 {
				if s, err := there.Lookup(t.Context(), "acme"); err != nil || s.Weight != weight {
					t.Fatalf("got %+v (%v), want weight %d", s, err, weight)
				}
			}
			if n := log.reads - before; n != 2 {
				t.Errorf("100 lookups read the log %d times, want once for the tenant and once for the defaults", n)
			}
		}
	})
}
