package holdings

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/cputime"
	"github.com/shardy-network/orchestrator/events/memlog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// emptyStore has no content, so all sizes come from the facts.
type emptyStore struct{}

func (emptyStore) Get(context.Context, [32]byte, int64) ([]byte, error) {
	return nil, events.ErrNotFound
}

func (emptyStore) Size(context.Context, [32]byte) (int64, error) { return 0, events.ErrNotFound }

type fixture struct {
	*Index
	t       testing.TB
	log     *memlog.Log
	written int
}

func newFixture(t testing.TB) *fixture {
	log := memlog.New()
	t.Cleanup(func() { log.Close() })
	return &fixture{Index: New(log, emptyStore{}), t: t, log: log}
}

func (x *fixture) write(stream string, facts ...events.Fact) {
	x.written++
	drafts, err := events.Encode(events.Origin{ID: events.NewCommandID(fmt.Append(nil, x.written))}, facts)
	if err == nil {
		_, err = x.log.Append(x.t.Context(), stream, events.Any, drafts...)
	}
	if err != nil {
		x.t.Fatal(err)
	}
}

func refOf(data string) *eventv1.BlobRef {
	sum := sha256.Sum256([]byte(data))
	return &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(data))}
}

func idOf(name string) string { return events.DeriveEntityID([]byte(name)) }

// verified writes a job whose workers returned the outputs, of which the first is its verdict.
func (x *fixture) verified(name, tenant, input string, outputs ...string) {
	x.write("job-"+idOf(name), &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: tenant, Input: refOf(input)}})
	for slot, output := range outputs {
		x.write(fmt.Sprintf("assignment-%s-%d", idOf(name), slot), &eventv1.ResultReturned{Output: refOf(output)})
	}
	x.write("job-"+idOf(name), &eventv1.TaskVerified{Output: refOf(outputs[0])})
}

func (x *fixture) wantStored(want map[string]uint64) {
	x.t.Helper()
	for tenant, want := range want {
		if got, err := x.StoredBytes(x.t.Context(), tenant); got != want || err != nil {
			x.t.Errorf("%s stores %d bytes, want %d: %v", tenant, got, want, err)
		}
	}
}

func TestStoredBytesCountDistinctContent(t *testing.T) {
	x := newFixture(t)
	upload := fmt.Sprintf("content-%x", refOf("1234").Sha256)
	x.write(upload, &eventv1.ContentClaimed{Owner: "ann,bob", Size: 4}, &eventv1.ContentClaimed{Owner: "*", Size: 4})
	x.verified("a", "ann", "1234", "12", "12", "1")
	x.verified("b", "ann", "12", "12")
	x.wantStored(map[string]uint64{"ann": 6, "bob": 4, "*": 0, "nobody": 0})
	x.write("job-"+idOf("a"), &eventv1.ContentDeleted{})
	x.wantStored(map[string]uint64{"ann": 6})
	x.write(upload, &eventv1.ClaimReleased{Owner: "ann,bob"})
	x.wantStored(map[string]uint64{"ann": 2, "bob": 0})
}

func TestPipelineHoldsReusedOutputAndItsCorrection(t *testing.T) {
	x := newFixture(t)
	x.verified("job", "ann", "input", "wrong", "outvoted")
	x.write("pipeline-"+idOf("p"), &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Tenant: "ann"}})
	x.write("job-"+idOf("job"), &eventv1.VerdictReused{Pipeline: idOf("p")}, &eventv1.RefereeDecided{Output: refOf("right")},
		&eventv1.TaskVerified{Output: refOf("right"), Corrects: true})
	plan, err := x.Plan(t.Context(), &eventv1.DeletionRequested{Scope: eventv1.DeletionScope_DELETION_SCOPE_JOB, Tenant: "ann", Work: idOf("job")})
	for data, want := range map[string]bool{"input": true, "outvoted": true, "wrong": false, "right": false} {
		if slices.Contains(plan.Erase, sha256.Sum256([]byte(data))) != want || err != nil {
			t.Errorf("%q is erased: %t, %v", data, !want, err)
		}
	}
}

// BenchmarkIndex reports the CPU time to add a job with its own input and output, and to remove it.
func BenchmarkIndex(b *testing.B) {
	x := newFixture(b)
	x.Index = NewSaved(filepath.Join(b.TempDir(), "holdings"), x.log, emptyStore{}, slog.New(slog.DiscardHandler))
	defer x.Close()
	measure := func(unit string) {
		before := cputime.Used()
		x.wantStored(map[string]uint64{"nobody": 0})
		b.ReportMetric(float64((cputime.Used()-before).Microseconds())/float64(b.N), unit)
	}
	for i := range b.N {
		x.verified(fmt.Sprint(i), "ann", fmt.Sprint("in", i), fmt.Sprint("out", i), fmt.Sprint("out", i))
	}
	measure("cpu-µs/added")
	for i := range b.N {
		x.write("job-"+idOf(fmt.Sprint(i)), &eventv1.ContentDeleted{})
	}
	measure("cpu-µs/removed")
}

func TestNoRowOutlivesDroppedWork(t *testing.T) {
	x := newFixture(t)
	x.claim("ann", "input")
	x.verified("job", "ann", "input", "output", "outvoted")
	x.write("pipeline-"+idOf("p"), &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Tenant: "ann"}}, &eventv1.PipelineCompleted{})
	x.write("job-"+idOf("job"), &eventv1.VerdictReused{Pipeline: idOf("p")})
	x.write("job-"+idOf("chunk"), &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: "ann", Pipeline: idOf("p")}})
	r := tenantDeletion("ann")
	r.Number = 1
	x.carryOut(rand.New(rand.NewPCG(1, 1)), r, func(*eventv1.DeletionRequested) {})
	x.write(actors.HorizonAddress.Stream(), &eventv1.HorizonMoved{Streams: []string{"pipeline-" + idOf("p")}})
	var keys []string
	err := x.read(t.Context(), func(s state) {
		for _, prefix := range "abcdefghijklmnopqrstuvwxyz" {
			for key := range s.Scan(string(prefix)) {
				keys = append(keys, string(prefix)+key)
			}
		}
	})
	if !slices.Equal(keys, []string{progressKey, tenantRows + "ann"}) || err != nil {
		t.Errorf("the rows %q remain: %v", keys, err)
	}
}
