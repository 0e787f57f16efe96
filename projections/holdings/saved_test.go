package holdings

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// writeRandomFact writes a fact about one of a few jobs, pipelines and blobs, so that they often share content.
func (x *fixture) writeRandomFact(random *rand.Rand, jobs *[]string, pipelines *[]string) {
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	content := func() string { return strings.Repeat("c", random.IntN(40)) }
	tenant := pick("ann", "bob")
	job := pick(*jobs...)
	pipeline := pick(*pipelines...)
	id := idOf(fmt.Sprint(x.written))
	switch random.IntN(12) {
	case 0, 1, 2:
		*jobs = append((*jobs)[max(0, len(*jobs)-6):], id)
		spec := &eventv1.JobSpec{Tenant: pick(tenant, tenant, ""), Pipeline: pick("", "", pipeline)}
		spec.Input = refOf(content())
		x.write("job-"+id, &eventv1.JobSubmitted{Spec: spec})
	case 3, 4:
		output := refOf(content())
		x.write("assignment-"+job+"-0",
			&eventv1.ResultReturned{Output: output}, &eventv1.ResultReturned{Output: refOf(content())})
		x.write("job-"+job, &eventv1.TaskVerified{Output: output})
	case 5:
		x.write("job-"+job, []events.Fact{&eventv1.JobCancelled{}, &eventv1.JobRequeued{}}[random.IntN(2)])
	case 6:
		x.write("job-"+job, &eventv1.VerdictReused{Pipeline: pipeline})
	case 7:
		*pipelines = append((*pipelines)[max(0, len(*pipelines)-2):], id)
		submitted := &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Tenant: tenant}}
		x.write("pipeline-"+id, submitted, &eventv1.StageStarted{Manifest: refOf(content())})
	case 8:
		x.write("pipeline-"+pipeline, &eventv1.PipelineCompleted{})
	case 9, 10:
		ref := refOf(content())
		claimed := &eventv1.ContentClaimed{Owner: pick(tenant, tenant, "ann,bob"), Size: ref.Size}
		claimed.Pipeline = pick("", pipeline)
		x.write(fmt.Sprintf("content-%x", ref.Sha256), claimed)
	case 11:
		module := refOf(strings.Repeat("c", 1+random.IntN(10)))
		source := refOf(strings.Repeat("c", 11+random.IntN(10)))
		x.write(fmt.Sprintf("module-%x", module.Sha256),
			&eventv1.ModuleAdmitted{Name: module.Sha256, Size: module.Size, Source: source})
	}
}

// carryOut writes the facts of a deletion as the deleter does, and calls check before each step. Its pages are tiny,
// and it sometimes loses its cursor.
func (x *fixture) carryOut(random *rand.Rand, r *eventv1.DeletionRequested, check func(*eventv1.DeletionRequested)) {
	stream := deletion.Address(r.Number).Stream()
	x.write(stream, r)
	var at Cursor
	for {
		check(r)
		at = []Cursor{at, at, at, "", AfterWork}[random.IntN(5)]
		page, next, err := x.Releases(x.t.Context(), r, nil, at, 1+random.IntN(3))
		round, _, unheldErr := x.Unheld(x.t.Context(), AllUnheld, "", 1+random.IntN(8))
		switch {
		case err != nil || unheldErr != nil:
			x.t.Fatal(err, unheldErr)
		case len(page) > 0:
			x.writeReleases(page)
			at = next
		case len(round) > 0:
			for _, sum := range round {
				x.write(stream, &eventv1.ErasureAnnounced{Sha256: [][]byte{sum[:]}})
			}
			check(r)
			x.write(stream, &eventv1.ErasureDecided{}, &eventv1.ErasureCompleted{})
		default:
			if totals, err := x.Outcome(x.t.Context(), r, nil); totals == nil || err != nil {
				x.t.Fatalf("%v has no outcome: %v", r, err)
			}
			x.write(stream, &eventv1.DeletionFinished{})
			return
		}
	}
}

func (x *fixture) writeReleases(page []Release) {
	for _, r := range page {
		if r.At.Room == actors.ContentType {
			x.write(r.At.Stream(), &eventv1.ClaimReleased{Owner: r.Owner})
		} else {
			x.write(r.At.Stream(), &eventv1.ContentDeleted{})
		}
	}
}

// writeRandomHistory writes work and deletions of every scope.
func (x *fixture) writeRandomHistory(random *rand.Rand, check func(*eventv1.DeletionRequested)) {
	jobs := []string{idOf("none")}
	pipelines := []string{idOf("none")}
	for number := range uint64(12) {
		before := time.Now().UnixMicro()
		for range 15 {
			x.writeRandomFact(random, &jobs, &pipelines)
		}
		r := []*eventv1.DeletionRequested{
			{Scope: eventv1.DeletionScope_DELETION_SCOPE_JOB, Work: jobs[len(jobs)/2]},
			{Scope: eventv1.DeletionScope_DELETION_SCOPE_PIPELINE, Work: pipelines[len(pipelines)/2]},
			{Scope: eventv1.DeletionScope_DELETION_SCOPE_RETENTION, BeforeUs: before},
			{Scope: eventv1.DeletionScope_DELETION_SCOPE_TENANT},
		}[number%4]
		r.Tenant = []string{"ann", "bob"}[random.IntN(2)]
		r.Cancel = random.IntN(2) == 0
		check(r)
		r.Number = number + 1
		x.carryOut(random, r, check)
	}
}

func answers(t *testing.T, x *Index, r *eventv1.DeletionRequested) string {
	plan, planErr := x.Plan(t.Context(), r)
	stored, storedErr := x.AllStoredBytes(t.Context())
	oldest, oldestErr := x.Oldest(t.Context())
	if err := errors.Join(planErr, storedErr, oldestErr); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(plan, stored, oldest)
}

func TestRestartsChangeNoAnswer(t *testing.T) {
	soaktest.SkipShort(t)
	random := rand.New(rand.NewPCG(1, 1))
	x := newFixture(t)
	dir := filepath.Join(t.TempDir(), "holdings")
	var warnings strings.Builder
	logger := slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
	restarted := NewSaved(dir, x.log, emptyStore{}, logger)
	defer func() { restarted.Close() }()
	x.writeRandomHistory(random, func(r *eventv1.DeletionRequested) {
		want := answers(t, x.Index, r)
		if got := answers(t, restarted, r); got != want {
			t.Fatalf("for %v, the saved index answers\n%s, want\n%s", r, got, want)
		}
		if random.IntN(4) > 0 {
			return
		}
		restarted.Close()
		restarted = NewSaved(dir, x.log, emptyStore{}, logger)
		if p, err := restarted.Projection(t.Context()); err != nil || p.Position() == 0 || warnings.Len() > 0 {
			t.Fatalf("the index was not resumed: %v\n%s", err, &warnings)
		}
	})
}

func TestProjectionRebuildsDamagedIndex(t *testing.T) {
	x := newFixture(t)
	x.verified("a", "ann", "1", "22")
	x.wantStored(map[string]uint64{"ann": 3})
	p, err := x.Projection(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	err = x.read(t.Context(), func(s state) { s.Set(tenantRows+"ann", "\xff") })
	x.verified("b", "ann", "4444", "22")
	for r, readErr := range x.log.ReadAll(t.Context(), p.Position(), p.Filter()) {
		err = errors.Join(err, readErr, p.Apply(t.Context(), []events.Record{r}, r.Pos))
	}
	if err != nil {
		t.Fatal(err)
	}
	x.wantStored(map[string]uint64{"ann": 7})
}

func FuzzRows(f *testing.F) {
	f.Add(encode(&job{blobs: []string{emptySum}, reused: true}))
	f.Add(encode(&holding{work: 300, claims: []claim{{owner: "ann", atUs: -1}}}))
	f.Fuzz(func(t *testing.T, value string) {
		for _, r := range []row{new(blob), new(holding), new(job), new(pipeline), new(progress), new(amount)} {
			if decode(value, r) != nil {
				continue
			}
			again := reflect.New(reflect.TypeOf(r).Elem()).Interface().(row)
			if err := decode(encode(r), again); err != nil || !reflect.DeepEqual(r, again) {
				t.Errorf("%+v became %+v: %v", r, again, err)
			}
		}
	})
}
