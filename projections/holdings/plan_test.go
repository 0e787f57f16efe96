package holdings

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func (x *fixture) claim(owner, data string) {
	x.write(fmt.Sprintf("content-%x", refOf(data).Sha256), &eventv1.ContentClaimed{Owner: owner, Size: uint64(len(data))})
}

func jobDeletion(tenant, name string) *eventv1.DeletionRequested {
	return &eventv1.DeletionRequested{Scope: eventv1.DeletionScope_DELETION_SCOPE_JOB, Tenant: tenant, Work: idOf(name), Cancel: true}
}

func tenantDeletion(tenant string) *eventv1.DeletionRequested {
	return &eventv1.DeletionRequested{Scope: eventv1.DeletionScope_DELETION_SCOPE_TENANT, Tenant: tenant, Cancel: true}
}

// wantErased returns the plan for a request, after checking that it erases exactly the given content.
func (x *fixture) wantErased(r *eventv1.DeletionRequested, want ...string) Plan {
	x.t.Helper()
	plan, err := x.Plan(x.t.Context(), r)
	if err != nil {
		x.t.Fatal(err)
	}
	kept := slices.DeleteFunc(slices.Clone(want), func(data string) bool { return slices.Contains(plan.Erase, sha256.Sum256([]byte(data))) })
	if len(kept) > 0 || len(plan.Erase) != len(want) {
		x.t.Errorf("%v erases %d blobs, want %q; it keeps %q", r, len(plan.Erase), want, kept)
	}
	return plan
}

// In any other order, each round of a large deletion would copy all of the log's files.
func TestBlobsAreErasedInTheOrderOfTheLog(t *testing.T) {
	x := newFixture(t)
	var want [][32]byte
	for n := range 20 {
		input, output := fmt.Sprint("input", n), fmt.Sprint("output", n)
		x.verified(fmt.Sprint("job", n), "ann", input, output)
		want = append(want, sha256.Sum256([]byte(input)), sha256.Sum256([]byte(output)))
	}
	x.verified("later use", "ann", "input0", "output0")
	plan, err := x.Plan(t.Context(), tenantDeletion("ann"))
	if err != nil || !slices.Equal(plan.Erase, want) {
		t.Errorf("the plan erases %.2x, want %.2x: %v", plan.Erase, want, err)
	}
}

type corruptStore struct{ emptyStore }

func (corruptStore) Get(context.Context, [32]byte, int64) ([]byte, error) {
	return nil, events.ErrCorruptBlob
}

func TestJobsHoldTheChunksOfCorruptManifest(t *testing.T) {
	x := newFixture(t)
	x.Index = New(x.log, corruptStore{})
	x.write("pipeline-"+idOf("p"), &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Tenant: "ann"}}, &eventv1.StageStarted{Manifest: refOf("manifest")})
	for _, chunk := range []string{"shared", "own"} {
		x.write("job-"+idOf(chunk), &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: "ann", Pipeline: idOf("p"), Input: refOf(chunk)}})
	}
	x.verified("other", "bob", "shared", "output")
	x.wantErased(tenantDeletion("bob"), "output")
	x.wantErased(tenantDeletion("ann"), "own", "manifest")
}

func TestDeletedTenantLeavesSharedUploadsToTheOthers(t *testing.T) {
	x := newFixture(t)
	for _, data := range []string{"unused", "ann's", "bob's", "both"} {
		x.claim("ann,bob", data)
	}
	x.claim("ann", "own")
	x.verified("a", "ann", "ann's", "both")
	x.verified("b", "bob", "bob's", "both")
	plan := x.wantErased(tenantDeletion("ann"), "ann's", "own")
	if len(plan.Claims) != 2 || plan.Totals.ReleasedBlobs != 2 {
		t.Errorf("%d claims are released; the totals are %v", len(plan.Claims), plan.Totals)
	}
}

func TestRingerStaysWithItsOriginal(t *testing.T) {
	for _, tenant := range []string{"ann", "bob"} {
		x := newFixture(t)
		x.verified("original", "ann", "input", "output")
		x.write("job-"+idOf("ringer"), &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Input: refOf("input")}})
		x.verified("same input", tenant, "input", "output")
		if plan := x.wantErased(jobDeletion(tenant, "same input")); len(plan.Jobs) != 1 {
			t.Errorf("the deletion of a job of %s deletes %v", tenant, plan.Jobs)
		}
	}
}

func TestRingerGoesWithPrivateDataOfItsOriginal(t *testing.T) {
	x := newFixture(t)
	for name, tenant := range map[string]string{"original": "ann", "ringer": ""} {
		x.write("job-"+idOf(name), &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: tenant, Input: refOf("input"), Shared: []*eventv1.BlobRef{refOf("private")}}})
	}
	x.verified("same input", "bob", "input", "output")
	x.wantErased(jobDeletion("ann", "original"), "private")
}

func TestClaimOnSourceFollowsItsModule(t *testing.T) {
	x := newFixture(t)
	x.write(fmt.Sprintf("module-%x", refOf("source").Sha256), &eventv1.ModuleAdmitted{Name: refOf("module").Sha256, Size: 6, Source: refOf("source")})
	x.claim("ann", "module")
	x.claim("ann", "source")
	x.write("job-"+idOf("job"), &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: "ann", Module: refOf("module").Sha256}})
	x.wantErased(&eventv1.DeletionRequested{Scope: eventv1.DeletionScope_DELETION_SCOPE_RETENTION, Tenant: "ann", BeforeUs: 1 << 62})
	if oldest, err := x.Oldest(t.Context()); len(oldest) != 0 || err != nil {
		t.Errorf("content in use can expire: %v, %v", oldest, err)
	}
	if plan := x.wantErased(jobDeletion("ann", "job"), "module"); len(plan.Claims) != 2 || plan.Totals.ErasedBlobs != 2 {
		t.Errorf("%d claims are released; the totals are %v", len(plan.Claims), plan.Totals)
	}
}

func TestOutvotedOutputIsErasedButNotCounted(t *testing.T) {
	x := newFixture(t)
	x.verified("job", "ann", "in", "out", "a long and wrong output")
	x.wantStored(map[string]uint64{"ann": 5})
	x.wantErased(jobDeletion("ann", "job"), "in", "out", "a long and wrong output")
	x.write("job-"+idOf("job"), &eventv1.ContentDeleted{})
	x.wantStored(map[string]uint64{"ann": 0})
	running := jobDeletion("ann", "job")
	running.Number = 1
	x.wantErased(running, "in", "out", "a long and wrong output")
}

func TestUploadGoesWithItsPipeline(t *testing.T) {
	x := newFixture(t)
	upload := func(data string) {
		claimed := &eventv1.ContentClaimed{Owner: "ann", Size: uint64(len(data)), Pipeline: idOf("p")}
		x.write(fmt.Sprintf("content-%x", refOf(data).Sha256), claimed)
	}
	x.write("pipeline-"+idOf("p"), &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Tenant: "ann"}})
	upload("never added")
	upload("used elsewhere")
	x.claim("ann", "unrelated")
	x.verified("other", "ann", "used elsewhere", "output")
	request := jobDeletion("ann", "p")
	request.Scope = eventv1.DeletionScope_DELETION_SCOPE_PIPELINE
	x.wantErased(request, "never added")

	request.Number = 1
	x.write(deletion.Address(1).Stream(), request)
	x.write("pipeline-"+idOf("p"), &eventv1.ContentDeleted{})
	upload("late")
	x.wantErased(request, "never added", "late")
}

func TestPipelineIsErasedWithRecomputationsAndDiscardedStages(t *testing.T) {
	x := newFixture(t)
	stream := "pipeline-" + idOf("p")
	compute := func(output string, stage, recomputation uint32) {
		spec := &eventv1.JobSpec{Tenant: "ann", Pipeline: idOf("p"), Stage: stage, Recomputation: recomputation}
		x.write("job-"+idOf(output), &eventv1.JobSubmitted{Spec: spec})
		x.write("assignment-"+idOf(output)+"-0", &eventv1.ResultReturned{Output: refOf(output)})
		x.write("job-"+idOf(output), &eventv1.TaskVerified{Output: refOf(output)})
	}
	x.write(stream, &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Tenant: "ann"}})
	compute("wrong", 0, 0)
	x.write(stream, &eventv1.StageStarted{Stage: 1, Manifest: refOf("old manifest")})
	compute("discarded", 1, 0)
	compute("recomputed", 0, 1)
	x.write(stream, &eventv1.PipelineRewound{}, &eventv1.StageStarted{Stage: 1, Manifest: refOf("new manifest")})
	x.write("job-"+idOf("wrong"), &eventv1.RefereeDecided{Again: true, Output: refOf("checked")})
	x.write(stream, &eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{{Verified: true, Corrected: true, Checked: true, Output: refOf("filled hole")}}})
	request := &eventv1.DeletionRequested{Scope: eventv1.DeletionScope_DELETION_SCOPE_PIPELINE, Tenant: "ann", Work: idOf("p"), Cancel: true}
	x.wantErased(request, "wrong", "discarded", "recomputed", "checked", "filled hole", "old manifest", "new manifest")
}
