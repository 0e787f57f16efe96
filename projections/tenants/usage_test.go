package tenants_test

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// onDemand is a runner that applies events only when it is waited for, so that the projection lags as far as it can.
type onDemand struct {
	mu    sync.Mutex
	log   *testLog
	usage *tenants.Usage
}

func (r *onDemand) WaitFor(ctx context.Context, _ string, head events.Position) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var batch []events.Record
	for record, err := range r.log.ReadAll(ctx, r.usage.Position(), r.usage.Filter()) {
		if err != nil {
			return err
		}
		batch, head = append(batch, record), max(head, record.Pos)
	}
	return r.usage.Apply(ctx, batch, head)
}

func openQuotas(t *testing.T, log *testLog, path string) *tenants.Quotas {
	t.Helper()
	usage, err := tenants.OpenUsage(t.Context(), path, log, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return &tenants.Quotas{Settings: tenants.NewDirectory(log, false), Usage: usage, Log: log, Runner: &onDemand{log: log, usage: usage}}
}

func catchUp(t *testing.T, q *tenants.Quotas) {
	t.Helper()
	if err := q.CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func submitted(tenant string, at time.Time) events.Fact {
	return &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: tenant, Input: &eventv1.BlobRef{Size: 10}}, AtUs: at.UnixMicro()}
}

func TestUsageSurvivesRestartsAndDamage(t *testing.T) {
	const ok, trap = eventv1.ResultStatus_RESULT_STATUS_OK, eventv1.ResultStatus_RESULT_STATUS_TRAP
	replica := func(slot uint32, status eventv1.ResultStatus, fuel uint64) events.Fact {
		return &eventv1.ReplicaReturned{Slot: slot, Status: status, Fuel: fuel}
	}
	log, path := newLog(t), filepath.Join(t.TempDir(), "usage")
	evening, morning := tenants.Day(1).Time().Add(-time.Microsecond), tenants.Day(1).Time()
	log.set("acme", &eventv1.TenantSettings{Weight: new(uint32(3))})
	log.write("job-ringer", submitted("", evening), replica(0, ok, 5), &eventv1.TaskVerified{Fuel: 5})
	log.write("job-recomputation", &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: "acme", Recomputation: 1}},
		replica(0, ok, 5), &eventv1.TaskVerified{Fuel: 5})
	log.write("job-good", submitted("acme", evening), replica(0, ok, 5), replica(1, ok, 900))
	log.write("job-bad", submitted("acme", evening), replica(0, trap, 800), replica(1, trap, 7))
	q := openQuotas(t, log, path)
	catchUp(t, q)
	if err := q.Usage.Save(); err != nil {
		t.Fatal(err)
	}
	at := morning.UnixMicro()
	log.write("job-good", replica(2, ok, 5), &eventv1.TaskVerified{Fuel: 5, Output: &eventv1.BlobRef{Size: 3}, AtUs: at},
		&eventv1.RefereeDecided{Fuel: 6, Again: true}, &eventv1.TaskVerified{Fuel: 6, Corrects: true, AtUs: at})
	log.write("job-good", &eventv1.VerdictReused{Pipeline: "p"}) // The command's time is 0.
	log.write("job-bad", replica(2, trap, 7),
		&eventv1.JobDeadLettered{Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED, Agreeing: []uint32{1, 2}, AtUs: at},
		&eventv1.JobRequeued{AtUs: at}, &eventv1.JobCancelled{AtUs: at})
	log.write("job-open", submitted("acme", morning))

	want := map[tenants.Day]tenants.Counts{
		0: {Submitted: 2, BytesIn: 20, Reused: 1},
		1: {Submitted: 2, BytesIn: 20, Verified: 1, DeadLettered: 1, Cancelled: 1, VerifiedFuel: 5, FailedFuel: 7, ReplicaFuel: 1724, BytesOut: 3},
	}
	check := func(name string, q *tenants.Quotas, resumes bool) {
		if got := q.Usage.Position() > 0; got != resumes {
			t.Errorf("%s: resumes from a position: %t", name, got)
		}
		catchUp(t, q)
		days, _ := q.Usage.Days("acme", 0, 1)
		if all := q.Usage.All(); !maps.Equal(days, want) || len(all) != 1 || all[0].OpenJobs != 1 || all[0].Settings.Weight != 3 {
			t.Errorf("%s: got %+v and %+v, want %+v", name, days, all, want)
		}
	}
	check("running", q, true)
	check("restarted", openQuotas(t, log, path), true)
	if other := openQuotas(t, newLog(t), path); len(other.Usage.All()) > 0 {
		t.Error("the checkpoint was used with another log")
	}
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	data[len(data)-2]++
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	check("damaged", openQuotas(t, log, path), false)
}

func TestAdmittedJobsCountBeforeTheyAreProjected(t *testing.T) {
	log := newLog(t)
	log.set("acme", &eventv1.TenantSettings{MaxOpenJobs: new(uint64(2))})
	q := openQuotas(t, log, "")
	admit := func(a *tenants.Admission, id string, want bool) func() {
		t.Helper()
		release, err := a.Admit(t.Context(), tenants.Demand{Tenant: "acme", Work: true, Job: id, Repeats: "job-" + id})
		if _, refused := errors.AsType[*tenants.QuotaError](err); refused == want || !refused && err != nil {
			t.Fatalf("job %s: %v", id, err)
		}
		return release
	}
	early := q.Begin()
	releaseA, releaseB := admit(early, "a", true), admit(q.Begin(), "b", true)
	admit(q.Begin(), "c", false) // Neither job is in the log yet.
	log.write("job-a", submitted("acme", time.Now()))
	releaseA()
	admit(early, "c", false) // This request measured before the job was written.
	releaseB()               // Its submission has failed.
	admit(q.Begin(), "c", true)
	log.write("job-a", &eventv1.JobCancelled{})
	admit(q.Begin(), "d", true)
	admit(q.Begin(), "e", false)
	admit(q.Begin(), "a", true) // A repetition is not refused.
}

type suspensions chan string

func (suspensions) SetTenantWeight(string, uint32)   {}
func (s suspensions) SuspendTenant(_, reason string) { s <- reason }

func TestFuelReturnsAtMidnight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until((tenants.Today() + 1).Time().Add(-time.Minute)))
		log, today := newLog(t), tenants.Today()
		log.set("*", &eventv1.TenantSettings{MaxFuelPerDay: new(uint64(5))})
		log.write("job-a", submitted("acme", time.Now()), &eventv1.TaskVerified{Fuel: 5, AtUs: time.Now().UnixMicro()})
		q, told := openQuotas(t, log, ""), make(suspensions)
		catchUp(t, q)
		go q.Govern(t.Context(), told)
		if reason := <-told; reason == "" || tenants.Today() != today {
			t.Fatalf("told %q at %v", reason, time.Now())
		}
		if reason := <-told; reason != "" || time.Since((today+1).Time()).Abs() > time.Second {
			t.Fatalf("told %q at %v", reason, time.Now())
		}
	})
}

// acmeStorage holds content only for the tenant acme.
type acmeStorage struct {
	tenants.Storage
	bytes atomic.Uint64
}

func (s *acmeStorage) AllStoredBytes(context.Context) (map[string]uint64, error) {
	return map[string]uint64{"acme": s.bytes.Load()}, nil
}

func TestStoredBytesSuspendTenantWithoutOpenJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, storage, told := newLog(t), new(acmeStorage), make(suspensions, 9)
		log.set("acme", &eventv1.TenantSettings{MaxStoredBytes: new(uint64(5))})
		log.write("job-a", submitted("acme", time.Now()), &eventv1.TaskVerified{})
		q := openQuotas(t, log, "")
		q.Storage = storage
		catchUp(t, q)
		go q.Govern(t.Context(), told)
		suspended := false
		for _, bytes := range []uint64{5, 6, 6, 5} {
			storage.bytes.Store(bytes)
			time.Sleep(1100 * time.Millisecond)
			for len(told) > 0 {
				suspended = <-told != ""
			}
			if suspended != (bytes > 5) || q.Suspended() > 0 {
				t.Fatalf("with %d bytes, suspended is %t, and the open jobs of %d tenants wait", bytes, suspended, q.Suspended())
			}
		}
	})
}

func TestCorrectionRefundsInventedFuel(t *testing.T) {
	log := newLog(t)
	charged := tenants.Day(1).Time()
	later := tenants.Day(2).Time().UnixMicro()
	for id, correction := range map[string]events.Fact{
		"job-verified": &eventv1.TaskVerified{Fuel: 5, Corrects: true, AtUs: later},
		"job-failed":   &eventv1.JobDeadLettered{Corrects: true, AtUs: later},
	} {
		log.write(id, submitted("acme", charged), &eventv1.TaskVerified{Fuel: 5000, AtUs: charged.UnixMicro()})
		log.write(id, &eventv1.RefereeDecided{Fuel: 5, Again: true}, correction)
	}
	q := openQuotas(t, log, "")
	catchUp(t, q)
	days, _ := q.Usage.Days("acme", 0, 2)
	if total := q.Usage.Status("acme").Total; len(days) != 1 || days[1].Fuel() != 10 || total != days[1] {
		t.Errorf("got %+v and the total %+v, want 10 units of fuel on day 1", days, total)
	}
}

func TestJobInSegmentsCountsOnce(t *testing.T) {
	log := newLog(t)
	path := filepath.Join(t.TempDir(), "usage")
	input := &eventv1.BlobRef{Size: 10}
	part := &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: "acme", Input: input, Segment: &eventv1.SegmentOf{}}}
	log.write("job-chain", &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: "acme", Input: input, SegmentFuel: 1}})
	log.write("job-first", part, &eventv1.ReplicaReturned{Fuel: 50}, &eventv1.TaskVerified{Fuel: 50, Output: input})
	log.write("job-second", part)
	q := openQuotas(t, log, path)
	catchUp(t, q)
	if err := q.Usage.Save(); err != nil {
		t.Fatal(err)
	}
	q = openQuotas(t, log, path)
	if s := q.Usage.Status("acme"); s.OpenJobs != 1 || s.Total.Fuel() != 50 {
		t.Errorf("after one segment: %+v", s)
	}
	log.write("job-second", &eventv1.TaskVerified{Fuel: 30, Output: input})
	log.write("job-chain", &eventv1.JobDeadLettered{}, &eventv1.JobRequeued{},
		&eventv1.TaskVerified{Fuel: 80, Output: &eventv1.BlobRef{Size: 3}, Segmented: true})
	log.write("job-second", &eventv1.RefereeDecided{Fuel: 20}, &eventv1.TaskVerified{Fuel: 20, Corrects: true})
	log.write("job-chain", &eventv1.RefereeDecided{Fuel: 70}, &eventv1.TaskVerified{Fuel: 70, Corrects: true})
	catchUp(t, q)
	want := tenants.Counts{Submitted: 2, DeadLettered: 1, Verified: 1, VerifiedFuel: 70, ReplicaFuel: 50, BytesIn: 20, BytesOut: 3}
	if s := q.Usage.Status("acme"); s.OpenJobs != 0 || s.Total != want {
		t.Errorf("at the end: %+v", s)
	}
}
