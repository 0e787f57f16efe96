package tenants_test

import (
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/tenant"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestImportedUsageContinuesLikeItsSource(t *testing.T) {
	log := newLog(t)
	full, lean := openQuotas(t, log, ""), openQuotas(t, log, "")
	export := func() []byte {
		catchUp(t, full)
		exported, err := full.Usage.Export()
		if err != nil {
			t.Fatal(err)
		}
		return exported
	}
	now := time.Now()
	log.write("job-a", submitted("acme", now))
	log.set("acme", &eventv1.TenantSettings{Weight: new(uint32(2))})
	catchUp(t, lean)
	older := export()
	if lean.Usage.HasQuotas() {
		t.Error("a weight counts as a quota")
	}
	log.write("job-b", submitted("acme", now))
	log.set(tenant.Defaults, &eventv1.TenantSettings{MaxFuelPerDay: new(uint64(5))})
	for _, exported := range [][]byte{export(), older} {
		if err := lean.Usage.Import(t.Context(), exported); err != nil {
			t.Fatal(err)
		}
		if s := lean.Usage.Status("acme"); s.OpenJobs != 2 || !lean.Usage.HasQuotas() {
			t.Fatalf("after an import, the status is %+v", s)
		}
	}
	log.write("job-b", &eventv1.TaskVerified{Fuel: 7, AtUs: now.UnixMicro()})
	catchUp(t, full)
	catchUp(t, lean)
	if got, want := lean.Usage.Status("acme"), full.Usage.Status("acme"); got.Total != want.Total || got.OpenJobs != 1 {
		t.Errorf("the status is %+v, want %+v", got, want)
	}
}
