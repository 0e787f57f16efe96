package operator_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

func tenantsAs(w *operatortest.World, token string) op.TenantServiceClient {
	return op.NewTenantServiceClient(operatortest.Client(token), w.URL)
}

func setTenant(t *testing.T, w *operatortest.World, name string, s *eventv1.TenantSettings) {
	t.Helper()
	if _, err := tenantsAs(w, "root").ChangeTenant(t.Context(), &operatorv1.ChangeTenantRequest{Name: name, Set: s, Reason: "test"}); err != nil {
		t.Fatal(err)
	}
}

// awaitAlice polls the tenant alice until it meets the condition.
func awaitAlice(t *testing.T, w *operatortest.World, until func(*operatorv1.Tenant) bool) *operatorv1.Tenant {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(5 * time.Millisecond) {
		res, err := tenantsAs(w, "alice").GetTenant(t.Context(), &operatorv1.GetTenantRequest{Name: "alice"})
		if err != nil || time.Now().After(deadline) {
			t.Fatalf("tenant %v: %v", res, err)
		}
		if until(res.Tenant) {
			return res.Tenant
		}
	}
}

func submitOne(t *testing.T, c clients, job *operatorv1.NewJob) *operatorv1.SubmittedJob {
	res, err := c.SubmitJobs(t.Context(), &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{job}})
	if err != nil {
		t.Error(err)
		return new(operatorv1.SubmittedJob)
	}
	return res.Jobs[0]
}

func pipelineOfTexts(module []byte, requestID string, texts ...string) *operatorv1.SubmitPipelineRequest {
	return &operatorv1.SubmitPipelineRequest{Inputs: inputs(texts...), Spec: &eventv1.PipelineSpec{
		RequestId: requestID, Stages: []*eventv1.StageSpec{{Template: &eventv1.JobSpec{Module: module, FuelLimit: 1000}}},
	}}
}

// skipBeforeMidnight skips a test of the daily fuel if the UTC day could end while it runs.
func skipBeforeMidnight(t *testing.T) {
	if now := time.Now().UTC(); now.Add(2*time.Minute).Day() != now.Day() {
		t.Skip("the fuel of the day is about to start again at zero")
	}
}

func TestEveryWayInRespectsQuotas(t *testing.T) {
	skipBeforeMidnight(t)
	big := strings.Repeat("x", 5000)
	for reason, c := range map[string]struct {
		settings *eventv1.TenantSettings
		refused  string
		text     string
	}{
		"QUOTA_OPEN_JOBS": {&eventv1.TenantSettings{MaxOpenJobs: new(uint64(1))}, "job stream requeue edit", "max_open_jobs: 2 of 1 jobs are open; wait"},
		"QUOTA_FUEL_PER_DAY": {
			&eventv1.TenantSettings{MaxFuelPerDay: new(uint64(4))}, "job stream requeue edit pipeline resume", "max_fuel_per_day: 4 of 4 fuel is used today; wait",
		},
		"QUOTA_STORED_BYTES": {
			&eventv1.TenantSettings{MaxStoredBytes: new(uint64(1))}, "job stream requeue edit pipeline resume chunks upload uploads join module", " of 1 bytes are stored",
		},
	} {
		t.Run(reason, func(t *testing.T) {
			w := operatortest.Start(t, configWithTokens())
			module, alice, ctx := w.Module(t), dial(w, "alice"), t.Context()
			letter := submitDeadLetters(t, w, alice, newJob(module, "dies"))[0]
			w.Do(operatortest.Hold)
			earlier := newJob(module, "earlier")
			earlier.Spec.RequestId = "earlier"
			submitOne(t, alice, earlier)
			cancelled, err := alice.SubmitPipeline(ctx, pipelineOfTexts(module, "cancelled", "c"))
			if err != nil {
				t.Fatal(err)
			}
			awaitAlice(t, w, func(x *operatorv1.Tenant) bool { return x.OpenJobs == 2 })
			if _, err := alice.CancelPipeline(ctx, &operatorv1.CancelPipelineRequest{Id: cancelled.Id}); err != nil {
				t.Fatal(err)
			}
			awaitAlice(t, w, func(x *operatorv1.Tenant) bool { return x.OpenJobs == 1 })
			streamed := submitStreamed(t, w, 1, "first")
			awaitAlice(t, w, func(x *operatorv1.Tenant) bool { return x.OpenJobs == 2 })
			setTenant(t, w, "alice", c.settings)

			refusal := func(_ any, err error) string { return client.Reason(err) + " " + errorText(nil, err) }
			ofJob := func(j *operatorv1.SubmittedJob) string { return j.Reason + " " + j.Detail }
			run, requeued := runJobs(t, w), requeue(t, alice, "again", letter)[0]
			run.send(newJob(module, big))
			res, err := run.Receive()
			if err != nil {
				t.Fatal(err)
			}
			for way, got := range map[string]string{
				"job":      ofJob(submitOne(t, alice, newJob(module, big))),
				"stream":   ofJob(res.Submitted[0]),
				"requeue":  requeued.Reason + " " + requeued.Detail,
				"edit":     refusal(alice.EditDeadLetter(ctx, editOf(letter, &operatorv1.DeadLetterEdit{Payload: []byte(big)}))),
				"pipeline": refusal(alice.SubmitPipeline(ctx, pipelineOfTexts(module, "", big))),
				"resume":   refusal(streamed.outcomes("alice").ResumePipeline(ctx, &operatorv1.ResumePipelineRequest{Id: cancelled.Id})),
				"chunks":   refusal(nil, streamed.addAs("alice", &operatorv1.AddChunksRequest{First: 1, Inputs: inputs(big)})),
				"upload":   refusal(alice.PutBlob(ctx, &operatorv1.PutBlobRequest{Data: []byte(big)})),
				"uploads": refusal(op.NewContentServiceClient(operatortest.Client("alice"), w.URL).PutBlobs(ctx,
					&operatorv1.PutBlobsRequest{Data: [][]byte{[]byte(big)}})),
				"join":   refusal(joinAs(t, w, "alice", "", dataPart(big))),
				"module": refusal(alice.AdmitModule(ctx, &operatorv1.AdmitModuleRequest{Module: echoProgram(t, link.Settings{})})),
			} {
				if !strings.Contains(" "+c.refused+" ", " "+way+" ") {
					wantRefusal(t, way, strings.TrimSpace(got), "")
				} else if !strings.HasPrefix(got, reason+" ") || !strings.Contains(got, c.text) || !strings.Contains(got, "shardy tenant set alice --max-") ||
					!strings.Contains(got, " --reason ") {
					t.Errorf("%s: got %q", way, got)
				}
			}
			if _, _, err := w.Blobs.Open(ctx, [32]byte(refOf(big).Sha256)); (err == nil) == (reason == "QUOTA_STORED_BYTES") {
				t.Errorf("looking for the content: %v", err)
			}
			wantRefusal(t, "repeated job", submitOne(t, alice, earlier).Detail, "")
			wantRefusal(t, "repeated pipeline", errorText(alice.SubmitPipeline(ctx, pipelineOfTexts(module, "cancelled", "c"))), "")
			wantRefusal(t, "another tenant", submitOne(t, dial(w, "bob"), newJob(module, "other")).Detail, "")
			wantCleanReplay(t, w)
		})
	}
}

func TestRepeatedRequestsStoreNothingBeyondQuota(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	module, alice, ctx := w.Module(t), dial(w, "alice"), t.Context()
	letter := submitDeadLetters(t, w, alice, newJob(module, "dies"))[0]
	w.Do(operatortest.Hold)
	ways := map[string]func(text string) string{
		"job": func(text string) string {
			job := newJob(module, text)
			job.Spec.RequestId = "once"
			return submitOne(t, alice, job).Detail
		},
		"pipeline": func(text string) string {
			return errorText(alice.SubmitPipeline(ctx, pipelineOfTexts(module, "once", text)))
		},
		"edit": func(text string) string {
			return errorText(alice.EditDeadLetter(ctx, editOf(letter, &operatorv1.DeadLetterEdit{Payload: []byte(text)})))
		},
	}
	for way, send := range ways {
		wantRefusal(t, way, send(way), "")
	}
	setTenant(t, w, "alice", &eventv1.TenantSettings{MaxStoredBytes: new(uint64(1)), MaxOpenJobs: new(uint64(1))})
	for way, send := range ways {
		wantRefusal(t, "repeated "+way, send(way), "")
		other := "another " + way
		refusal := send(other)
		if _, _, err := w.Blobs.Open(ctx, [32]byte(refOf(other).Sha256)); err == nil || refusal == "" {
			t.Errorf("%s: the answer is %q, and looking for the content yields %v", other, refusal, err)
		}
	}
}

func TestEditsOfOneDeadLetterStayWithinOpenJobs(t *testing.T) {
	host := new(faultyHost)
	w := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) { host.Orchestrator, d.Orchestrator = d.Orchestrator, host })
	alice := dial(w, "alice")
	letter := submitDeadLetters(t, w, alice, newJob(w.Module(t), "dies"))[0]
	w.Do(operatortest.Hold)
	setTenant(t, w, "alice", &eventv1.TenantSettings{MaxOpenJobs: new(uint64(1))})
	edit := func(text string) string {
		return errorText(alice.EditDeadLetter(t.Context(), editOf(letter, &operatorv1.DeadLetterEdit{Payload: []byte(text)})))
	}
	second := make(chan string, 1)
	beforeFirstSubmission := func(*eventv1.Command) error {
		host.stop.Store(nil)
		second <- edit("second")
		return nil
	}
	host.stop.Store(&beforeFirstSubmission)
	wantRefusal(t, "first edit", edit("first"), "")
	if got := <-second; !strings.Contains(got, "max_open_jobs") {
		t.Errorf("second edit: got %q", got)
	}
}

func TestTenantThatOnlyUploadsIsReported(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	if _, err := dial(w, "bob").PutBlob(t.Context(), &operatorv1.PutBlobRequest{Data: []byte("12345")}); err != nil {
		t.Fatal(err)
	}
	usage, err := tenantsAs(w, "eye").GetUsage(t.Context(), &operatorv1.GetUsageRequest{})
	if err != nil || len(usage.Usage) != 1 || usage.Usage[0].Tenant != "bob" || usage.Usage[0].StoredBytesNow != 5 {
		t.Errorf("the usage is %v (%v)", usage, err)
	}
	list, err := tenantsAs(w, "eye").ListTenants(t.Context(), &operatorv1.ListTenantsRequest{})
	if err != nil || len(list.Tenants) != 1 || list.Tenants[0].Name != "bob" {
		t.Errorf("the list is %v (%v)", list, err)
	}
}

func TestBurstStaysWithinQuotas(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	module := w.Module(t)
	w.Do(operatortest.Hold)
	setTenant(t, w, "*", &eventv1.TenantSettings{MaxOpenJobs: new(uint64(5))})
	setTenant(t, w, "bob", &eventv1.TenantSettings{MaxStoredBytes: new(uint64(5500))})
	var jobs, uploads atomic.Int32
	var burst sync.WaitGroup
	for i := range 40 {
		burst.Go(func() {
			if submitOne(t, dial(w, "alice"), newJob(module, fmt.Sprint(i))).Code == 0 {
				jobs.Add(1)
			}
			_, err := dial(w, "bob").PutBlob(t.Context(), &operatorv1.PutBlobRequest{Data: fmt.Appendf(nil, "%1000d", i)})
			if err == nil {
				uploads.Add(1)
			} else if connect.CodeOf(err) != connect.CodeFailedPrecondition { // Clients do not retry this code.
				t.Error(err)
			}
		})
	}
	burst.Wait()
	// An upload that is in progress can count twice for a moment, so fewer may pass.
	if jobs.Load() != 5 || uploads.Load() > 5 || uploads.Load() < 3 {
		t.Errorf("%d jobs and %d uploads were accepted, want 5 of each", jobs.Load(), uploads.Load())
	}
}

// mostOpenJobs returns the largest number of jobs that were open at any point of the log.
func mostOpenJobs(t *testing.T, w *operatortest.World) (most int) {
	t.Helper()
	open := 0
	for r, err := range w.Log.ReadAll(t.Context(), 0, events.Filter{Types: []string{"JobSubmitted", "TaskVerified", "JobCancelled"}}) {
		if err != nil {
			t.Fatal(err)
		}
		if open--; r.Type == "JobSubmitted" {
			open += 2
		}
		most = max(most, open)
	}
	return most
}

func TestPipelinesShareQuotaOfOpenJobs(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	module, alice := w.Module(t), dial(w, "alice")
	w.Do(operatortest.Hold)
	setTenant(t, w, "alice", &eventv1.TenantSettings{MaxOpenJobs: new(uint64(7))})
	texts := numbered(90)
	first, _ := submitChunks(t, alice, module, 2, 0, texts[:30]...)
	second, _ := submitChunks(t, alice, module, 1, 0, texts[30:60]...)
	resumed, _ := submitChunks(t, alice, module, 1, 0, texts[60:]...)
	awaitAlice(t, w, func(x *operatorv1.Tenant) bool { return x.OpenJobs == 7 })
	awaitPipeline(t, alice, resumed, func(p *operatorv1.Pipeline) bool { return strings.Contains(p.Detail, "7 of 7 jobs are open") })
	if _, err := alice.CancelPipeline(t.Context(), &operatorv1.CancelPipelineRequest{Id: resumed}); err != nil {
		t.Fatal(err)
	}
	outcomes := op.NewPipelineOutcomeServiceClient(operatortest.Client("alice"), w.URL)
	if _, err := outcomes.ResumePipeline(t.Context(), &operatorv1.ResumePipelineRequest{Id: resumed}); err != nil {
		t.Fatal(err)
	}
	w.Release(operatortest.Echo)
	for i, id := range []string{first, second, resumed} {
		if p := awaitPipelineEnd(t, alice, id); p.Failed > 0 || outputText(t, alice, id) != strings.Join(texts[30*i:][:30], "") {
			t.Errorf("pipeline %d: %v", i, p)
		}
	}
	if most := mostOpenJobs(t, w); most != 7 {
		t.Errorf("up to %d jobs were open, want 7", most)
	}
}

func TestCancelledPipelineStopsWaitingForQuota(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	module, alice := w.Module(t), dial(w, "alice")
	w.Do(operatortest.Hold)
	setTenant(t, w, "alice", &eventv1.TenantSettings{MaxOpenJobs: new(uint64(2))})
	id, _ := submitChunks(t, alice, module, 1, 0, numbered(10)...)
	awaitAlice(t, w, func(x *operatorv1.Tenant) bool { return x.OpenJobs == 2 })
	if _, err := alice.CancelPipeline(t.Context(), &operatorv1.CancelPipelineRequest{Id: id}); err != nil {
		t.Fatal(err)
	}
	awaitAlice(t, w, func(x *operatorv1.Tenant) bool { return x.OpenJobs == 0 })
}

func TestPipelineWaitsForFuel(t *testing.T) {
	skipBeforeMidnight(t)
	w := operatortest.Start(t, configWithTokens())
	module, alice := w.Module(t), dial(w, "alice")
	for i := range 4 {
		w.Host.WorkerCredits(operatortest.Key(i), 1)
	}
	w.Do(operatortest.Hold)
	setTenant(t, w, "alice", &eventv1.TenantSettings{MaxFuelPerDay: new(uint64(4))})
	id, _ := submitChunks(t, alice, module, 1, 0, numbered(20)...)
	for awaitAlice(t, w, func(*operatorv1.Tenant) bool { return true }).FuelToday == 0 {
		w.Step(operatortest.Echo)
	}
	for w.Quotas.Suspended() == 0 {
		time.Sleep(time.Millisecond)
	}
	w.Release(operatortest.Echo)
	other, _ := submitChunks(t, dial(w, "bob"), module, 1, 0, numbered(40)...)
	awaitPipelineEnd(t, dial(w, "bob"), other)
	p := awaitPipeline(t, alice, id, func(p *operatorv1.Pipeline) bool { return p.Settled > 0 })
	if p.Settled >= 20 || !strings.Contains(p.Detail, "max_fuel_per_day") {
		t.Fatalf("without fuel, the pipeline is %v", p)
	}
	setTenant(t, w, "alice", &eventv1.TenantSettings{MaxFuelPerDay: new(uint64(0))})
	if p := awaitPipelineEnd(t, alice, id); p.State != operatorv1.PipelineState_PIPELINE_STATE_COMPLETED {
		t.Errorf("with fuel, the pipeline is %v", p)
	}
}

func TestClientSeesOnlyItsOwnUsage(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	module, ctx := w.Module(t), t.Context()
	w.ReuseVerdicts()
	for _, token := range []string{"alice", "alice", "bob"} {
		id, _ := submitChunks(t, dial(w, token), module, 1, 0, "one", "three")
		awaitPipelineEnd(t, dial(w, token), id)
	}
	alice := tenantsAs(w, "alice")
	res, err := alice.GetUsage(ctx, &operatorv1.GetUsageRequest{From: "2000-01-01", Total: true})
	want := &operatorv1.Usage{
		Tenant: "alice", JobsSubmitted: 2, JobsVerified: 2, ChunksReused: 2, VerifiedFuel: 8, ReplicaFuel: 16, BytesIn: 8, BytesOut: 8,
		StoredBytesNow: awaitAlice(t, w, func(x *operatorv1.Tenant) bool { return x.StoredBytes > 8 }).StoredBytes,
	}
	if err != nil || len(res.Usage) != 1 || !proto.Equal(res.Usage[0], want) {
		t.Errorf("got %v (%v), want %v", res, err, want)
	}
	if list, err := alice.ListTenants(ctx, &operatorv1.ListTenantsRequest{}); err != nil || len(list.Tenants) != 1 {
		t.Errorf("a client lists %v (%v)", list, err)
	}
	for name, got := range map[string]string{
		"usage":    errorText(alice.GetUsage(ctx, &operatorv1.GetUsageRequest{Tenant: "bob"})),
		"tenant":   errorText(alice.GetTenant(ctx, &operatorv1.GetTenantRequest{Name: "bob"})),
		"defaults": errorText(alice.GetTenant(ctx, &operatorv1.GetTenantRequest{Name: "*"})),
	} {
		wantRefusal(t, name, got, "permission_denied")
	}
	page, err := tenantsAs(w, "eye").ListTenants(ctx, &operatorv1.ListTenantsRequest{PageSize: 1})
	if err == nil {
		page, err = tenantsAs(w, "eye").ListTenants(ctx, &operatorv1.ListTenantsRequest{PageSize: 1, PageToken: page.NextPageToken})
	}
	if err != nil || len(page.Tenants) != 1 || page.Tenants[0].Name != "bob" || page.NextPageToken != "" {
		t.Errorf("the second page is %v (%v)", page, err)
	}
}
