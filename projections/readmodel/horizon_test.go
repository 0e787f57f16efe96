package readmodel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// dropSome announces a drop of a share of the jobs, pipelines and workers. It returns the records in which those of the
// dropped streams belong to no entity, so that all others keep their numbers.
func (w *world) dropSome(rng *rand.Rand, share float64) (without []events.Record) {
	moved := new(eventv1.HorizonMoved)
	dropped := map[string]bool{}
	without = slices.Clone(w.records)
	for i, r := range w.records {
		entityType, id, _ := strings.Cut(r.Stream, "-")
		unit := r.Stream
		if job, _, ok := slotOf(id); ok && entityType == actors.AssignmentType {
			unit = actors.JobAddress(job).Stream()
		}
		if _, seen := dropped[unit]; !seen && entityType != actors.ModuleType {
			dropped[unit] = rng.Float64() < share
			if dropped[unit] && entityType == actors.JobType {
				moved.Jobs = append(moved.Jobs, id)
			} else if dropped[unit] {
				moved.Streams = append(moved.Streams, unit)
			}
		}
		if dropped[unit] {
			without[i].Stream = "other"
		}
	}
	w.write(horizonStream, moved)
	return append(without, w.records[len(w.records)-1])
}

// withoutHistory removes the rows that a drop keeps, because they count what has happened.
func withoutHistory(tables map[string][]string) map[string][]string {
	delete(tables, "series")
	delete(tables, "latencies")
	tables["counters"] = slices.DeleteFunc(tables["counters"], func(row string) bool {
		return strings.HasPrefix(row, fmt.Sprint(countTotals, "|"))
	})
	return tables
}

// TestDroppedStreamsLeaveNoRows compares a model with one that has never seen the dropped streams. If all are dropped,
// they begin again with the same records.
func TestDroppedStreamsLeaveNoRows(t *testing.T) {
	t.Parallel()
	for seed, share := range []float64{0.5, 1, 0.3, 1} {
		w, rng := randomWorld(uint64(seed), 250), rand.New(rand.NewPCG(uint64(seed), 3))
		before := len(w.records)
		reference := w.dropSome(rng, share)
		if share == 1 {
			for _, r := range w.records[:before] {
				r.Pos += w.head
				w.records = append(w.records, r)
				reference = append(reference, r)
			}
		}
		want := openFor(t, nil, "", Options{})
		apply(t, want, reference)
		for _, size := range []int{7, before, len(w.records)} {
			m := openFor(t, nil, "", Options{})
			for recs := range slices.Chunk(w.records, size) {
				m.Fold(t.Context(), recs[:len(recs)/2])
				must(t, m.Apply(t.Context(), recs[len(recs)/2:], recs[len(recs)-1].Pos))
			}
			wantRows, rows := withoutHistory(dump(t, want.current)), withoutHistory(dump(t, m.current))
			if share < 1 { // An earlier verdict does not return to the index when a later one is dropped.
				rows["reusable"] = slices.DeleteFunc(rows["reusable"], func(row string) bool {
					return slices.Contains(wantRows["reusable"], row)
				})
				wantRows["reusable"] = nil
			}
			if d := cmp.Diff(wantRows, rows, cmpopts.EquateEmpty()); d != "" {
				t.Fatalf("seed %d, batches of %d (-want +got):\n%s", seed, size, d)
			}
		}
	}
}

func TestDropKeepsTotalsAndTheLimitOnJobs(t *testing.T) {
	t.Parallel()
	w := newWorld(nil)
	for _, id := range []string{"a", "b", "c"} {
		w.writeVerified(id, chunkSpec(id))
	}
	w.write(horizonStream, &eventv1.HorizonMoved{Jobs: []string{"b", "c", "unknown"}})
	w.writeVerified("b", chunkSpec("again"))
	w.writeVerified("d", chunkSpec("d"))
	inEveryLayout(t, w, 3, func(t *testing.T, m *Model) {
		wantVerdicts(t, m, []string{"a", "b", "c", "again", "d"}, "a", "", "", "b", "d")
		if _, err := m.Job(t.Context(), "c"); !errors.Is(err, ErrNotFound) {
			t.Errorf("a dropped job: %v", err)
		}
		totals, err := m.Totals(t.Context())
		if err != nil || totals.Verdicts != 5 || totals.Jobs[verified] != 3 || !totals.IncompleteBefore.IsZero() {
			t.Errorf("totals: %+v, %v", totals, err)
		}
	})
}

func TestModelBuiltAfterADropSaysSo(t *testing.T) {
	t.Parallel()
	const beforeUs = 1_700_000_000_000_000
	base, err := logread.EncodeBase(&eventv1.HistoryBase{Number: 1, BeforeUs: beforeUs}, nil)
	must(t, err)
	w := newWorld(nil)
	w.writeVerified("a", chunkSpec("a"))
	m := openFor(t, append(recordsOf{events.BaseRecord(1, 0, base[0])}, w.records...), "", Options{})
	apply(t, m, w.records[:1])
	apply(t, m, w.records[1:])
	if totals, err := m.Totals(t.Context()); err != nil || !totals.IncompleteBefore.Equal(time.UnixMicro(beforeUs)) {
		t.Errorf("totals: %+v, %v", totals, err)
	}
}

func TestWorkerIsRebuiltFromASnapshot(t *testing.T) {
	t.Parallel()
	w := newWorld(rand.New(rand.NewPCG(1, 0)).IntN)
	w.keys = w.keys[:3]
	for range 6000 {
		w.stepWorker()
		key := w.keys[w.intN(len(w.keys))]
		w.do(actors.WorkerAddress(key), &eventv1.Command{Kind: &eventv1.Command_RecordWork{
			RecordWork: &eventv1.RecordWork{Delta: &eventv1.Tally{Agreed: 1, Fuel: 5}},
		}})
	}
	live := openFor(t, nil, "", Options{})
	applied, snapshots := 0, 0
	for i, r := range w.records {
		if r.Type != "WorkerSnapshotTaken" {
			continue
		}
		snapshots++
		apply(t, live, w.records[applied:i+1])
		applied = i + 1
		rebuilt := openFor(t, nil, "", Options{})
		apply(t, rebuilt, w.records[i:i+1])
		fact, err := events.Decode(r)
		must(t, err)
		key := fact.(*eventv1.WorkerSnapshotTaken).Identity.Key
		want, err := live.Worker(t.Context(), key)
		must(t, err)
		got, err := rebuilt.Worker(t.Context(), key)
		must(t, err)
		lost := cmpopts.IgnoreFields(Worker{}, "Detail", "Registered", "Sessions", "Position", "Truncated")
		if d := cmp.Diff(want, got, lost, protocmp.Transform()); d != "" || want.Truncated || !got.Truncated {
			t.Fatalf("snapshot %d: truncated %v and %v (-live +rebuilt):\n%s", snapshots, want.Truncated, got.Truncated, d)
		}
	}
	if snapshots < 10 {
		t.Fatalf("only %d snapshots", snapshots)
	}
}

// writeRound writes verified jobs with hashed IDs, and then their drop.
func (w *world) writeRound(jobs int) (work, drop []events.Record) {
	w.records = nil
	moved := new(eventv1.HorizonMoved)
	for range jobs {
		id := events.DeriveEntityID(binary.BigEndian.AppendUint64(nil, w.count))
		w.writeVerified(id, chunkSpec(id))
		moved.Jobs = append(moved.Jobs, id)
	}
	w.write(horizonStream, moved)
	return w.records[:2*jobs], w.records[2*jobs:]
}

func TestFileStopsGrowing(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]Options{"rows": noPacking, "packed": quiet} {
		path := filepath.Join(t.TempDir(), "rows.db")
		w, m := newWorld(nil), openFor(t, nil, path, o)
		var sizes []int64
		for range 5 {
			work, drop := w.writeRound(500)
			apply(t, m, work)
			apply(t, m, drop)
			must(t, m.current.script(t.Context(), "PRAGMA wal_checkpoint(TRUNCATE)"))
			info, err := os.Stat(path)
			must(t, err)
			sizes = append(sizes, info.Size())
		}
		if sizes[4] > sizes[0]+sizes[0]/8 {
			t.Errorf("%s: the sizes of the file are %v", name, sizes)
		}
	}
}

func TestFileShrinksWhenMostRowsAreDropped(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "rows.db")
	m := openFor(t, nil, path, noPacking)
	sizeAfter := func(records []events.Record) int64 {
		apply(t, m, records)
		must(t, m.current.script(t.Context(), "PRAGMA wal_checkpoint(TRUNCATE)"))
		info, err := os.Stat(path)
		must(t, err)
		return info.Size()
	}
	work, drop := newWorld(nil).writeRound(3000)
	if before, after := sizeAfter(work), sizeAfter(drop); after > before/2 {
		t.Errorf("the file has %d bytes before the drop, and %d after it", before, after)
	}
}

func BenchmarkDrop(b *testing.B) {
	const jobs = 13_000
	for name, o := range map[string]Options{"rows": noPacking, "packed": quiet} {
		b.Run(name, func(b *testing.B) {
			w, m := newWorld(nil), openFor(b, nil, filepath.Join(b.TempDir(), "rows.db"), o)
			for b.Loop() {
				b.StopTimer()
				work, drop := w.writeRound(jobs)
				apply(b, m, work)
				b.StartTimer()
				apply(b, m, drop)
			}
			b.ReportMetric(float64(b.N*jobs)/b.Elapsed().Seconds(), "jobs/s")
		})
	}
}
