package holdings

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Plan predicts what the pages find step by step, so each checks the other.
func TestPagesCarryOutThePlan(t *testing.T) {
	for seed := range uint64(40) {
		x := newFixture(t)
		var first Plan
		var number uint64
		x.writeRandomHistory(rand.New(rand.NewPCG(seed, 2)), func(r *eventv1.DeletionRequested) {
			plan, err := x.Plan(t.Context(), r)
			page, _, pageErr := x.Releases(t.Context(), r, nil, "", 1<<20)
			if err != nil || pageErr != nil {
				t.Fatal(err, pageErr)
			}
			if r.Number == 0 {
				return
			}
			if r.Number != number {
				first = plan
				number = r.Number
			}
			planned := len(plan.Pipelines) + len(plan.Jobs) + len(plan.Claims)
			if (planned == 0) != (len(page) == 0) {
				t.Fatalf("seed %d: %v has the plan %v, but the page %v", seed, r, plan, page)
			}
			for _, release := range page {
				if !plan.has(release) {
					t.Fatalf("seed %d: %v releases %v, which is not in its plan %v", seed, r, release, plan)
				}
			}
			if plan.Totals.Jobs != first.Totals.Jobs || plan.Totals.Pipelines != first.Totals.Pipelines {
				t.Fatalf("seed %d: the totals of %v have changed from %v to %v", seed, r, first.Totals, plan.Totals)
			}
			unheld, _, err := x.Unheld(t.Context(), AllUnheld, "", 1<<20)
			if err != nil || planned == 0 && !slices.Equal(unheld, plan.Erase) {
				t.Fatalf("seed %d: %v erases %.2x, but plans %.2x: %v", seed, r, unheld, plan.Erase, err)
			}
		})
	}
}

func (p Plan) has(r Release) bool {
	work := Work{ID: r.At.ID, Open: r.Open}
	switch r.At.Room {
	case actors.PipelineType:
		return slices.Contains(p.Pipelines, work)
	case actors.JobType:
		return slices.Contains(p.Jobs, work)
	}
	return slices.ContainsFunc(p.Claims, func(c Claim) bool {
		return c.Owner == r.Owner && contentAddress(string(c.Sum[:])) == r.At
	})
}

func TestTotalsDoNotDependOnTheMemoryForThem(t *testing.T) {
	for seed := range uint64(10) {
		x := newFixture(t)
		small := New(x.log, emptyStore{})
		small.maxEffects = 2 + int(seed)
		x.writeRandomHistory(rand.New(rand.NewPCG(seed, 3)), func(r *eventv1.DeletionRequested) {
			plan, err := x.Plan(t.Context(), r)
			got, totalsErr := small.Totals(t.Context(), r)
			if err != nil || totalsErr != nil || !proto.Equal(got, plan.Totals) {
				t.Fatalf("seed %d: the totals of %v are %v, want %v: %v, %v", seed, r, got, plan.Totals, err, totalsErr)
			}
		})
	}
}

// On a disk with little space, pages take turns with rounds of erasure. Each round should copy few of the log's files.
func TestJobsAreReleasedInTheOrderOfTheLog(t *testing.T) {
	for _, pipeline := range []string{"", idOf("p")} {
		x := newFixture(t)
		x.write("pipeline-"+idOf("p"), &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Tenant: "ann"}})
		want := []actors.Address{actors.PipelineAddress(idOf("p"))}
		for n := range 20 {
			at := actors.JobAddress(idOf(fmt.Sprint(n)))
			x.write(at.Stream(), &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: "ann", Pipeline: pipeline}})
			x.write(at.Stream(), &eventv1.JobCancelled{})
			want = append(want, at)
			time.Sleep(time.Microsecond) // Jobs that end within one microsecond are in the order of their IDs.
		}
		r := tenantDeletion("ann")
		r.Number = 1
		x.write(deletion.Address(1).Stream(), r)
		var got []actors.Address
		for at := Cursor(""); len(got) < len(want); {
			page, next, err := x.Releases(t.Context(), r, nil, at, 3)
			if err != nil || len(page) == 0 || len(page) > 3 {
				t.Fatalf("the page after %v is %v: %v", got, page, err)
			}
			x.writeReleases(page)
			at = next
			for _, release := range page {
				got = append(got, release.At)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("the order is %v, want %v", got, want)
		}
	}
}

func TestDeletionFindsWhatArrivesDuringIt(t *testing.T) {
	x := newFixture(t)
	x.verified("job", "ann", "input", "output")
	x.write("job-"+idOf("open"), &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: "ann"}})
	x.write("pipeline-"+idOf("p"), &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Tenant: "ann"}}, &eventv1.PipelineFailed{})
	r := &eventv1.DeletionRequested{Number: 1, Scope: eventv1.DeletionScope_DELETION_SCOPE_RETENTION, Tenant: "ann", BeforeUs: 1 << 62}
	x.write(deletion.Address(1).Stream(), r)
	wantPage := func(want ...Release) {
		t.Helper()
		if totals, err := x.Outcome(t.Context(), r, nil); totals != nil || err != nil {
			t.Errorf("the deletion could finish with %v: %v", totals, err)
		}
		page, _, err := x.Releases(t.Context(), r, nil, "", 10)
		if err != nil || !slices.Equal(page, want) {
			t.Fatalf("the page is %v, want %v: %v", page, want, err)
		}
		x.writeReleases(page)
	}
	wantPage(Release{At: actors.JobAddress(idOf("job"))}, Release{At: actors.PipelineAddress(idOf("p"))})
	wantPage()

	x.write("job-"+idOf("ringer"), &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Input: refOf("input")}})
	wantPage(Release{At: actors.JobAddress(idOf("ringer")), Open: true})
	x.write("job-"+idOf("open"), &eventv1.JobCancelled{})
	wantPage(Release{At: actors.JobAddress(idOf("open"))})

	r.BeforeUs = 0 // Only its pipeline can now lead to the upload.
	upload := contentAddress(string(refOf("late").Sha256))
	x.write(upload.Stream(), &eventv1.ContentClaimed{Owner: "ann", Size: 4, Pipeline: idOf("p")})
	wantPage(Release{At: upload, Owner: "ann"})
}

func TestUploadsAreReleasedInTheOrderOfTheLog(t *testing.T) {
	x := newFixture(t)
	x.write("pipeline-"+idOf("p"), &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Tenant: "ann"}})
	var want []Release
	for n := range 20 {
		at := contentAddress(string(refOf(fmt.Sprint(n)).Sha256))
		x.write(at.Stream(), &eventv1.ContentClaimed{Owner: "ann", Size: 1, Pipeline: idOf("p")})
		want = append(want, Release{At: at, Owner: "ann"})
	}
	r := &eventv1.DeletionRequested{Number: 1, Scope: eventv1.DeletionScope_DELETION_SCOPE_PIPELINE, Tenant: "ann", Work: idOf("p")}
	x.write(deletion.Address(1).Stream(), r)
	x.write("pipeline-"+idOf("p"), &eventv1.ContentDeleted{})
	if got, _, err := x.Releases(t.Context(), r, nil, AfterWork, 100); err != nil || !slices.Equal(got, want) {
		t.Errorf("the order is %v, want %v: %v", got, want, err)
	}
}

func TestModuleAndManifestOutlastTheReleases(t *testing.T) {
	x := newFixture(t)
	admitted := &eventv1.ModuleAdmitted{Name: refOf("module").Sha256, Size: 6, Source: refOf("source")}
	x.write(fmt.Sprintf("module-%x", refOf("source").Sha256), admitted)
	x.write("pipeline-"+idOf("p"),
		&eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Tenant: "ann"}}, &eventv1.StageStarted{Manifest: refOf("manifest")})
	spec := &eventv1.JobSpec{Tenant: "ann", Module: refOf("module").Sha256, Input: refOf("input")}
	x.write("job-"+idOf("job"), &eventv1.JobSubmitted{Spec: spec}, &eventv1.ContentDeleted{})
	x.write("pipeline-"+idOf("p"), &eventv1.ContentDeleted{})
	for set, names := range map[UnheldSet][]string{EarlyUnheld: {"input"}, AllUnheld: {"input", "module", "manifest"}} {
		var want [][32]byte
		for _, name := range names {
			want = append(want, sha256.Sum256([]byte(name)))
		}
		if got, _, err := x.Unheld(t.Context(), set, "", 10); err != nil || !slices.Equal(got, want) {
			t.Errorf("set %d has %.2x, want %q: %v", set, got, names, err)
		}
	}
}

func TestPipelineWithMoreUploadsThanOnePageOfRows(t *testing.T) {
	soaktest.SkipShort(t)
	x := newFixture(t)
	err := x.read(t.Context(), func(s state) {
		p := pipeline{work: s.newWork("ann")}
		for n := range entriesPerPage + 2 {
			s.holdForPipeline(idOf("p"), &p, use{sum: string(refOf(fmt.Sprint(n)).Sha256), size: 1})
		}
		s.storePipeline(idOf("p"), &p)
	})
	if err != nil {
		t.Fatal(err)
	}
	x.wantStored(map[string]uint64{"ann": entriesPerPage + 2})
	x.write("pipeline-"+idOf("p"), &eventv1.ContentDeleted{})
	x.wantStored(map[string]uint64{"ann": 0})
}
