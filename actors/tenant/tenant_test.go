package tenant_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/tenant"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

type settings = eventv1.TenantSettings

func decide(e actors.Entity, c *eventv1.ChangeTenant) (actors.Decision, error) {
	return e.Decide(actors.Rules, &eventv1.Command{AtUs: 7, Kind: &eventv1.Command_ChangeTenant{ChangeTenant: c}})
}

func TestChangeLeavesOtherSettingsAlone(t *testing.T) {
	e := tenant.EntityType.Open(tenant.Address("acme").ID)
	version := uint64(0)
	for i, step := range []struct {
		set   *settings
		unset []string
		want  *settings // nil if nothing is written
	}{
		{unset: []string{"pool"}},
		{set: &settings{Weight: new(uint32(3))}, want: &settings{Weight: new(uint32(3))}},
		{set: &settings{MaxOpenJobs: new(uint64(0))}, want: &settings{Weight: new(uint32(3)), MaxOpenJobs: new(uint64(0))}},
		{set: &settings{Weight: new(uint32(3))}},
		{set: &settings{Pool: new("rack")}, unset: []string{"weight"}, want: &settings{MaxOpenJobs: new(uint64(0)), Pool: new("rack")}},
	} {
		d, err := decide(e, &eventv1.ChangeTenant{Tenant: "acme", Set: step.set, Unset: step.unset, By: "root", Reason: "why"})
		if err != nil || (len(d.Facts) == 0) != (step.want == nil) {
			t.Fatalf("step %d: facts %v, error %v", i, d.Facts, err)
		}
		for _, f := range d.Facts {
			version++
			want := &eventv1.TenantChanged{Tenant: "acme", Settings: step.want, By: "root", Reason: "why", AtUs: 7, Version: version}
			if err := e.Evolve(f); err != nil || !proto.Equal(f, want) {
				t.Fatalf("step %d: got %v (%v), want %v", i, f, err, want)
			}
		}
	}
}

func TestInvalidChangesAreRefused(t *testing.T) {
	for want, c := range map[string]*eventv1.ChangeTenant{
		`tenant "a b"`:       {Tenant: "a b"},
		"another tenant":     {Tenant: "other"},
		"by and reason":      {Tenant: "acme", Reason: "\xff"},
		"weight 0":           {Tenant: "acme", Set: &settings{Weight: new(uint32(0))}},
		"weight 1001":        {Tenant: "acme", Set: &settings{Weight: new(uint32(1001))}},
		`pool "a/b"`:         {Tenant: "acme", Set: &settings{Pool: new("a/b")}},
		"100 years":          {Tenant: "acme", Set: &settings{RetentionMs: new(uint64(1 << 63))}},
		`no setting "speed"`: {Tenant: "acme", Unset: []string{"speed"}},
		"both set and unset": {Tenant: "acme", Set: &settings{Pool: new("")}, Unset: []string{"pool"}},
	} {
		_, err := decide(tenant.EntityType.Open(tenant.Address("acme").ID), c)
		if !errors.Is(err, tenant.ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a refusal with %q", err, want)
		}
	}
}

func TestOwnSettingsOverrideDefaults(t *testing.T) {
	defaults := &settings{Weight: new(uint32(2)), MaxOpenJobs: new(uint64(10)), Pool: new("rack"), RetentionMs: new(uint64(1000))}
	own := &settings{MaxOpenJobs: new(uint64(0)), Pool: new(""), MaxFuelPerDay: new(uint64(5))}
	for _, c := range []struct{ got, want tenant.Settings }{
		{tenant.Resolve(nil, nil), tenant.Settings{Weight: 1}},
		{tenant.Resolve(own, nil), tenant.Settings{Weight: 1, MaxFuelPerDay: 5}},
		{tenant.Resolve(nil, defaults), tenant.Settings{Weight: 2, MaxOpenJobs: 10, Pool: "rack", Retention: time.Second}},
		{tenant.Resolve(own, defaults), tenant.Settings{Weight: 2, MaxFuelPerDay: 5, Retention: time.Second}},
	} {
		if c.got != c.want {
			t.Errorf("got %+v, want %+v", c.got, c.want)
		}
	}
}
