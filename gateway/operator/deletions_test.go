package operator_test

import (
	"crypto/sha256"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

type deleteRequest = operatorv1.DeleteContentRequest

func ofJob(id string) *deleteRequest {
	return &deleteRequest{Target: &operatorv1.DeleteContentRequest_Job{Job: id}}
}

func ofPipeline(id string) *deleteRequest {
	return &deleteRequest{Target: &operatorv1.DeleteContentRequest_Pipeline{Pipeline: id}}
}

func ofTenant(name string) *deleteRequest {
	return &deleteRequest{Target: &operatorv1.DeleteContentRequest_Tenant{Tenant: name}}
}

func deletions(w *operatortest.World, token string) op.DeletionServiceClient {
	return op.NewDeletionServiceClient(operatortest.Client(token), w.URL)
}

// deleteNow returns a deletion once it has finished.
func deleteNow(t *testing.T, w *operatortest.World, token string, req *deleteRequest) *operatorv1.Deletion {
	t.Helper()
	res, err := deletions(w, token).DeleteContent(t.Context(), req)
	for d := res.GetDeletion(); err == nil; time.Sleep(time.Millisecond) {
		if d.Totals != nil {
			return d
		}
		var got *operatorv1.GetDeletionResponse
		got, err = deletions(w, token).GetDeletion(t.Context(), &operatorv1.GetDeletionRequest{Id: d.Id})
		d = got.GetDeletion()
	}
	t.Fatal(err)
	return nil
}

// wantStored checks which contents are in the store, and that a reader of the log agrees.
func wantStored(t *testing.T, w *operatortest.World, want map[string]bool) {
	t.Helper()
	erased, err := projections.ReadErasures(t.Context(), w.Log, w.Blobs)
	if err != nil {
		t.Fatal(err)
	}
	needed, err := projections.References(t.Context(), w.Log, w.Blobs)
	if err != nil {
		t.Fatal(err)
	}
	for data, want := range want {
		sum := sha256.Sum256([]byte(data))
		if has, err := w.Blobs.Has(t.Context(), sum); has != want || err != nil || (erased[sum] == nil) != want || !want && needed.Has(sum) {
			t.Errorf("%q: stored %t (%v), deleted by %v, referenced %t", data, has, err, erased[sum], needed.Has(sum))
		}
	}
}

func TestDeletedTenantLosesContentThatOthersKeep(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	module, alice, bob := w.Module(t), dial(w, "alice"), dial(w, "bob")
	for _, data := range []string{"common", "unused upload"} {
		if _, err := alice.PutBlob(t.Context(), &operatorv1.PutBlobRequest{Data: []byte(data)}); err != nil {
			t.Fatal(err)
		}
	}
	hers, his := submit(t, alice, newJob(module, "common"), newJob(module, "private")), submit(t, bob, newJob(module, "common"))
	await(t, alice, hers, verified)
	await(t, bob, his, verified)
	stored, err := w.Deleter.Holdings().StoredBytes(t.Context(), "alice")
	if err != nil {
		t.Fatal(err)
	}

	_, err = deletions(w, "bob").DeleteContent(t.Context(), ofTenant("alice"))
	wantCode(t, "another tenant", err, connect.CodePermissionDenied, "TENANT")
	_, err = deletions(w, "bob").DeleteContent(t.Context(), ofJob(hers[0]))
	wantCode(t, "another tenant's job", err, connect.CodeNotFound, "")
	_, err = deletions(w, "ops").DeleteContent(t.Context(), ofTenant("alicee"))
	wantCode(t, "a mistyped tenant", err, connect.CodeNotFound, "")
	dry := ofTenant("alice")
	dry.DryRun = true
	planned := deleteNow(t, w, "ops", dry).Totals
	wantStored(t, w, map[string]bool{"private": true})

	d := deleteNow(t, w, "alice", ofTenant("alice"))
	if !d.Withheld || !proto.Equal(d.Totals, &eventv1.DeletionTotals{Jobs: 2, ReleasedBlobs: 4, ReleasedBytes: stored}) {
		t.Errorf("the client sees %v, and stored %d bytes", d, stored)
	}
	for token, want := range map[string]int{"eye": 1, "alice": 1, "bob": 0} {
		list, err := deletions(w, token).ListDeletions(t.Context(), &operatorv1.ListDeletionsRequest{})
		if len(list.GetDeletions()) != want || token == "eye" && !proto.Equal(list.Deletions[0].Totals, planned) {
			t.Errorf("%s lists %v, %v; the dry run had %v", token, list, err, planned)
		}
	}
	if planned.ErasedBytes != uint64(len("private"+"unused upload")) || planned.KeptBlobs != 2 {
		t.Errorf("the totals are %v", planned)
	}
	wantStored(t, w, map[string]bool{"common": true, "private": false, "unused upload": false})
	if got, err := result(t, bob, his[0]); got != "common" {
		t.Errorf("the other tenant's result: %q, %v", got, err)
	}
	_, err = result(t, alice, hers[0])
	if wantCode(t, "the deleted result", err, connect.CodeFailedPrecondition, "CONTENT_DELETED"); !strings.HasSuffix(err.Error(), "by alice") {
		t.Errorf("the error does not name the caller: %v", err)
	}
	byHash := &operatorv1.NewJob{Spec: &eventv1.JobSpec{Module: module, FuelLimit: 1000, Input: refOf("common")}}
	if res, err := alice.SubmitJobs(t.Context(), &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{byHash}}); err != nil || res.Jobs[0].Reason != "BLOB_UNKNOWN" {
		t.Errorf("a submission by hash: %v, %v", res, err)
	}
	submit(t, bob, byHash)
	await(t, alice, submit(t, alice, newJob(module, "private")), verified)
	wantStored(t, w, map[string]bool{"private": true})
}

func TestWithoutTokensOnlyAKeptModuleOutlastsItsJobs(t *testing.T) {
	for _, keep := range []bool{false, true} {
		w := operatortest.Start(t, operator.Config{Listen: "127.0.0.1:0"})
		c := dial(w, "")
		res, err := c.AdmitModule(t.Context(), &operatorv1.AdmitModuleRequest{Module: operatortest.EchoModule, Keep: keep})
		if err != nil {
			t.Fatal(err)
		}
		module := res.Module.Name
		ids := submit(t, c, newJob(module, "input"))
		await(t, c, ids, verified)
		deleteNow(t, w, "", ofJob(ids[0]))
		deleteNow(t, w, "", ofTenant("default"))
		if has, err := w.Blobs.Has(t.Context(), [32]byte(module)); has != keep || err != nil {
			t.Fatalf("keep %t: the module is stored: %t, %v", keep, has, err)
		}
		if keep {
			await(t, c, submit(t, c, newJob(module, "another input")), verified)
		}
	}
}

// A restore of an earlier backup can lack a module although its log has no deletion.
func TestAdmissionStoresAMissingModuleAgain(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	name := [32]byte(w.Module(t))
	if err := w.Blobs.Delete(t.Context(), name); err != nil {
		t.Fatal(err)
	}
	w.Module(t)
	if has, err := w.Blobs.Has(t.Context(), name); !has {
		t.Errorf("the module is still missing: %v", err)
	}
}

func TestOpenWorkIsDeletedOnlyWithCancel(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	w.Do(operatortest.Hold)
	alice := dial(w, "alice")
	job, p := submit(t, alice, newJob(w.Module(t), "input"))[0], submitEchoPipeline(t, w, "chunk")
	for _, req := range []*deleteRequest{ofJob(job), ofPipeline(p), ofTenant("alice")} {
		_, err := deletions(w, "alice").DeleteContent(t.Context(), req)
		wantCode(t, req.String(), err, connect.CodeFailedPrecondition, "WORK_OPEN")
	}
	req := ofTenant("alice")
	req.Cancel = true
	deleteNow(t, w, "alice", req)
	wantStored(t, w, map[string]bool{"input": false, "chunk": false})
	_, err := op.NewPipelineOutcomeServiceClient(operatortest.Client("alice"), w.URL).ResumePipeline(t.Context(), &operatorv1.ResumePipelineRequest{Id: p})
	wantCode(t, "resume", err, connect.CodeFailedPrecondition, "CONTENT_DELETED")
}

func submitEchoPipeline(t *testing.T, w *operatortest.World, chunks ...string) string {
	t.Helper()
	res, err := dial(w, "alice").SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{
		Spec: &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{Template: &eventv1.JobSpec{Module: w.Module(t), FuelLimit: 1000}}}}, Inputs: inputs(chunks...),
	})
	if err != nil {
		t.Fatal(err)
	}
	return res.Id
}

func TestReusedOutputStaysAndIsNotReusedAgain(t *testing.T) {
	w := startReturning(t, "output")
	alice := dial(w, "alice")
	run := func(reused uint32) string {
		id := submitEchoPipeline(t, w, "chunk")
		if p := awaitPipelineEnd(t, alice, id); p.Reused != reused || outputText(t, alice, id) == "" {
			t.Errorf("%d chunks were reused, want %d", p.Reused, reused)
		}
		return id
	}
	first, second := run(0), run(1)
	deleteNow(t, w, "alice", ofPipeline(first))
	wantStored(t, w, map[string]bool{"output": true, "chunk": true})
	third := run(0)
	deleteNow(t, w, "alice", ofPipeline(second))
	deleteNow(t, w, "alice", ofPipeline(third))
	wantStored(t, w, map[string]bool{"output": false, "chunk": false})
}

func TestDeletionDiscardsADeadLetter(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	w.Do(operatortest.Trap)
	alice := dial(w, "alice")
	admit := func() []byte {
		res, err := alice.AdmitModule(t.Context(), &operatorv1.AdmitModuleRequest{Module: operatortest.EchoModule})
		if err != nil {
			t.Fatal(err)
		}
		return res.Module.Name
	}
	module := admit()
	ids := submit(t, alice, newJob(module, "input"))
	await(t, alice, ids, operatorv1.JobState_JOB_STATE_DEAD_LETTERED)
	if first := deleteNow(t, w, "ops", ofJob(ids[0])); first.Totals.ErasedBlobs != 2 || deleteNow(t, w, "ops", ofJob(ids[0])).Id != first.Id {
		t.Errorf("got %v, and another deletion for the repeated request", first)
	}
	await(t, alice, ids, operatorv1.JobState_JOB_STATE_DISCARDED)

	which := &operatorv1.DeadLetterIds{Ids: ids}
	requeued, err := alice.RequeueDeadLetters(t.Context(), &operatorv1.RequeueDeadLettersRequest{Which: &operatorv1.RequeueDeadLettersRequest_Ids{Ids: which}, Reason: "r"})
	if err != nil || requeued.Outcomes[0].Reason != "CONTENT_DELETED" {
		t.Errorf("requeue: %v, %v", requeued, err)
	}
	_, err = alice.EditDeadLetter(t.Context(), &operatorv1.EditDeadLetterRequest{Id: ids[0], Reason: "r", Edit: &operatorv1.DeadLetterEdit{FuelLimit: new(uint64(9))}})
	wantCode(t, "edit", err, connect.CodeFailedPrecondition, "CONTENT_DELETED")
	discarded, err := alice.DiscardDeadLetters(t.Context(), &operatorv1.DiscardDeadLettersRequest{Which: &operatorv1.DiscardDeadLettersRequest_Ids{Ids: which}, Reason: "r"})
	if err != nil || discarded.Outcomes[0].Code != 0 {
		t.Errorf("discard: %v, %v", discarded, err)
	}

	res, err := dial(w, "ops").SubmitJobs(t.Context(), &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{newJob(module, "x")}})
	if err != nil || res.Jobs[0].Reason != "MODULE_UNKNOWN" {
		t.Errorf("a job of the deleted module: %v, %v", res, err)
	}
	submit(t, alice, newJob(admit(), "x"))
}
