package openwork

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var quiet = slog.New(slog.DiscardHandler)

// write appends the facts of one decision.
func write(t testing.TB, l events.Log, stream string, facts ...events.Fact) {
	t.Helper()
	head, err := l.Head(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	o := events.Origin{ID: events.NewCommandID([]byte(stream), binary.BigEndian.AppendUint64(nil, uint64(head)))}
	drafts, err := events.Encode(o, facts)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := l.Append(t.Context(), stream, events.Any, drafts...); err != nil {
		t.Fatal(err)
	}
}

// catchUp applies the events that the projection has not applied yet.
func catchUp(t testing.TB, w *Work, l events.Log) {
	t.Helper()
	var batch []events.Record
	head, err := l.Head(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for r, err := range l.ReadAll(t.Context(), w.Position(), w.Filter()) {
		if err != nil {
			t.Fatal(err)
		}
		batch = append(batch, r)
	}
	if err := w.Apply(t.Context(), batch, head); err != nil {
		t.Fatal(err)
	}
}

func openWork(t testing.TB, path string, l events.Log, o Options) *Work {
	t.Helper()
	o.Logger = quiet
	w, err := Open(t.Context(), path, l, o)
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func submitted(tenant, pipeline string) *eventv1.JobSubmitted {
	return &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: tenant, Pipeline: pipeline}, AtUs: 1000}
}

func TestJobsOpenAndClose(t *testing.T) {
	l := memlog.New()
	w := openWork(t, "", l, Options{})
	for _, id := range []string{"a", "b", "c", "d", "e", "f"} {
		write(t, l, "job-"+id, submitted("t", ""))
	}
	write(t, l, "job-a", &eventv1.TaskVerified{Basis: eventv1.VerdictBasis_VERDICT_BASIS_QUORUM, AtUs: 2000})
	for _, id := range []string{"b", "c", "f"} {
		write(t, l, "job-"+id, &eventv1.JobDeadLettered{Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM, Detail: "seven ways", AtUs: 3000})
	}
	write(t, l, "job-d", &eventv1.JobCancelled{AtUs: 4000})
	write(t, l, "job-b", &eventv1.JobRequeued{Round: 2, AtUs: 5000})
	write(t, l, "job-c", &eventv1.JobDiscarded{AtUs: 6000})
	write(t, l, "job-never", &eventv1.TaskVerified{})
	catchUp(t, w, l)

	if got := w.OpenJobs(); !slices.Equal(got, []string{"e", "b"}) { // b was requeued
		t.Errorf("open: %v", got)
	}
	for r, err := range l.Read(t.Context(), "job-e", events.Span{}) {
		if err != nil || r.Pos != w.Since() {
			t.Errorf("Since() = %d, want %d (%v)", w.Since(), r.Pos, err)
		}
	}
	if got := w.Counts(); got != (Counts{OpenJobs: 2}) {
		t.Errorf("counts: %+v", got)
	}
}

func TestClosedJobsAreReleased(t *testing.T) {
	l := memlog.New()
	w := openWork(t, "", l, Options{})
	write(t, l, "job-open", submitted("", ""))
	for i := range 5000 {
		write(t, l, fmt.Sprintf("job-%d", i), submitted("", ""), &eventv1.TaskVerified{})
	}
	catchUp(t, w, l)
	if got := w.OpenJobs(); !slices.Equal(got, []string{"open"}) {
		t.Errorf("open: %v", got)
	}
	if n := len(w.jobs.order); n > 2000 {
		t.Errorf("%d order entries remain for 1 open job", n)
	}
}

func TestPipelines(t *testing.T) {
	l := memlog.New()
	w := openWork(t, "", l, Options{})
	for _, id := range []string{"failed", "done", "run", "stopped", "idle"} {
		write(t, l, "pipeline-"+id, &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Name: "picture"}})
	}
	write(t, l, "pipeline-failed", &eventv1.PipelineFailed{Detail: "too many"})
	write(t, l, "pipeline-run", &eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{{Verified: true}, {}}}, &eventv1.StageStarted{Stage: 1, Chunks: 9})
	write(t, l, "pipeline-done", &eventv1.PipelineCompleted{OutputBytes: 77})
	write(t, l, "pipeline-stopped", &eventv1.PipelineCancelled{})
	catchUp(t, w, l)
	if got := w.OpenPipelines(); !slices.Equal(got, []string{"run", "idle"}) {
		t.Errorf("open: %v", got)
	}
}

func TestListModulesPaginates(t *testing.T) {
	l := memlog.New()
	w := openWork(t, "", l, Options{})
	for i := range 7 {
		write(t, l, fmt.Sprintf("module-%02x", i), &eventv1.ModuleAdmitted{Name: []byte{byte(i)}, Size: uint64(i)})
	}
	catchUp(t, w, l)
	var got []uint64
	for cursor := ""; ; {
		rows, next, err := w.ListModules(cursor, 3)
		if err != nil || len(rows) > 3 {
			t.Fatal(rows, err)
		}
		for _, m := range rows {
			got = append(got, m.GetSize())
		}
		if cursor = next; next == "" {
			break
		}
	}
	if !slices.Equal(got, []uint64{6, 5, 4, 3, 2, 1, 0}) {
		t.Errorf("modules: %v", got)
	}
	for _, bad := range []string{"x", "0", "-1", "01", "99999999999999999999"} {
		if _, _, err := w.ListModules(bad, 0); !errors.Is(err, ErrPage) {
			t.Errorf("cursor %q: %v", bad, err)
		}
	}
}

// writeRandomHistory appends n random facts to l.
func writeRandomHistory(t testing.TB, l events.Log, rng *rand.Rand, n int) {
	for range n {
		id := rng.IntN(200)
		job, pipe, worker := fmt.Sprintf("job-%d", id), fmt.Sprintf("pipeline-%d", id%20), fmt.Sprintf("worker-%04x", id%30)
		switch rng.IntN(14) {
		case 0, 1, 2, 3:
			write(t, l, job+fmt.Sprint("-", rng.IntN(1000)), submitted(fmt.Sprint("t", id%3), fmt.Sprint(id%20)))
		case 4:
			write(t, l, job, submitted("", ""))
		case 5:
			write(t, l, job, &eventv1.TaskVerified{})
		case 6:
			write(t, l, job, &eventv1.JobDeadLettered{Detail: "d"})
		case 7:
			write(t, l, job, &eventv1.JobRequeued{Round: 3})
		case 8:
			write(t, l, pipe, &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Name: "p"}})
		case 9:
			write(t, l, pipe, &eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{{}}})
		case 10:
			write(t, l, pipe, &eventv1.PipelineCompleted{})
		case 11:
			write(t, l, worker, &eventv1.WorkerConnected{Group: "g"})
		case 12:
			write(t, l, worker, &eventv1.WorkerDisconnected{})
		default:
			write(t, l, fmt.Sprint("module-", id), &eventv1.ModuleAdmitted{Name: []byte{byte(id)}})
		}
	}
}

// dump returns the projection's visible state as text.
func dump(t testing.TB, w *Work) string {
	modules, _, err := w.ListModules("", MaxPage)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintln(w.OpenJobs(), w.OpenPipelines(), w.Counts(), modules)
}

// requireEqual fails the test if a and b differ, and shows the text around the first difference.
func requireEqual(t *testing.T, seed uint64, what, a, b string) {
	t.Helper()
	if a == b {
		return
	}
	i := 0
	for i < min(len(a), len(b)) && a[i] == b[i] {
		i++
	}
	from := max(0, i-100)
	t.Fatalf("seed %d: %s differ:\n%.200s\n%.200s", seed, what, a[from:], b[from:])
}

// For any history and any checkpoint in it, resuming from the checkpoint gives the same state as
// reading the whole log.
func TestCheckpointEqualsReplay(t *testing.T) {
	for range soaktest.Size(2, 10, 10) {
		seed := rand.Uint64()
		rng := rand.New(rand.NewPCG(seed, 1))
		var o Options
		l, path := memlog.New(), filepath.Join(t.TempDir(), "deep", "open-work")
		first := openWork(t, path, l, o)
		writeRandomHistory(t, l, rng, 50+rng.IntN(400))
		catchUp(t, first, l)
		if err := first.Close(); err != nil {
			t.Fatal(err)
		}
		second := openWork(t, path, l, o)
		if second.Position() == 0 || second.Position() > first.Position() {
			t.Fatalf("seed %d: position %d after %d", seed, second.Position(), first.Position())
		}
		requireEqual(t, seed, "loaded and saved", dump(t, second), dump(t, first))
		writeRandomHistory(t, l, rng, rng.IntN(300))
		catchUp(t, second, l)
		whole := openWork(t, "", l, o)
		catchUp(t, whole, l)
		requireEqual(t, seed, "with and without checkpoint", dump(t, second), dump(t, whole))
	}
}

func TestInvalidCheckpointsAreIgnored(t *testing.T) {
	l, path := memlog.New(), filepath.Join(t.TempDir(), "open-work")
	w := openWork(t, path, l, Options{})
	writeRandomHistory(t, l, rand.New(rand.NewPCG(1, 2)), 200)
	catchUp(t, w, l)
	if err := w.Save(); err != nil {
		t.Fatal(err)
	}
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	other := memlog.New()
	writeRandomHistory(t, other, rand.New(rand.NewPCG(3, 4)), 200)
	for what, c := range map[string]struct {
		data []byte
		log  events.Log
	}{
		"cut":         {good[:len(good)/2], l},
		"empty":       {nil, l},
		"altered":     {append([]byte(nil), append(good[:100:100], append([]byte{good[100] ^ 1}, good[101:]...)...)...), l},
		"another log": {good, other},
		"newer log":   {good, memlog.New()},
	} {
		if err := os.WriteFile(path, c.data, 0o600); err != nil {
			t.Fatal(err)
		}
		w := openWork(t, path, c.log, Options{})
		if w.Position() != 0 || w.Counts() != (Counts{}) {
			t.Errorf("%s: %d, %+v", what, w.Position(), w.Counts())
		}
		catchUp(t, w, c.log)
	}
	if err := os.WriteFile(path, good, 0o600); err != nil {
		t.Fatal(err)
	}
	if w := openWork(t, path, l, Options{}); w.Position() == 0 {
		t.Error("the valid checkpoint was not loaded")
	}
}

func TestApplyWritesCheckpoints(t *testing.T) { synctest.Test(t, testApplyWritesCheckpoints) }

func testApplyWritesCheckpoints(t *testing.T) {
	l, path := memlog.New(), filepath.Join(t.TempDir(), "open-work")
	w := openWork(t, path, l, Options{SaveEvery: time.Nanosecond})
	write(t, l, "job-1", submitted("", ""))
	catchUp(t, w, l)
	time.Sleep(time.Nanosecond)
	synctest.Wait()
	if got := openWork(t, path, l, Options{}); got.Counts().OpenJobs != 1 {
		t.Errorf("%+v", got.Counts())
	}
	if err := w.Reset(context.Background()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) || w.Counts() != (Counts{}) {
		t.Errorf("after reset: %v, %+v", err, w.Counts())
	}
}

func TestDamagedFactsStopTheProjection(t *testing.T) {
	w := openWork(t, "", memlog.New(), Options{})
	bad := events.Record{Draft: events.Draft{Type: "JobSubmitted", Data: []byte{0xff}}, Stream: "job-1", Pos: 1}
	if err := w.Apply(t.Context(), []events.Record{bad}, 1); !errors.Is(err, events.ErrMalformed) || w.Position() != 0 {
		t.Errorf("%v, position %d", err, w.Position())
	}
	unknown := events.Record{Draft: events.Draft{Type: "WorkerSang"}, Stream: "worker-1", Pos: 1}
	if err := w.Apply(t.Context(), []events.Record{unknown}, 1); err != nil || w.Position() != 1 {
		t.Errorf("%v, position %d", err, w.Position())
	}
}

var earlierCheckpoint = "shardyw2" + string(make([]byte, 16)) + "0123456789abcdef" + "s\x00\x05job-1\x00"

func withChecksum(data string) []byte {
	return binary.BigEndian.AppendUint32([]byte(data), crc32.Checksum([]byte(data), crc32.MakeTable(crc32.Castagnoli)))
}

func TestCheckpointOfEarlierReleaseNamesItsLog(t *testing.T) {
	path := filepath.Join(t.TempDir(), "open-work")
	if err := os.WriteFile(path, withChecksum(earlierCheckpoint), 0o600); err != nil {
		t.Fatal(err)
	}
	for id, want := range map[string]bool{"0123456789abcdef": false, "fedcba9876543210": true} {
		l := memlog.New()
		d := events.Draft{ID: events.ID([]byte(id)), Type: "A"}
		if _, err := l.Append(t.Context(), "job-1", events.Absent, d); err != nil {
			t.Fatal(err)
		}
		if other, err := OfOtherLog(t.Context(), path, l); other != want || err != nil {
			t.Errorf("with the event %s, OfOtherLog = %t, %v", id, other, err)
		}
	}
}

func FuzzCheckpoint(f *testing.F) {
	l := memlog.New()
	w := openWork(f, "", l, Options{})
	writeRandomHistory(f, l, rand.New(rand.NewPCG(5, 6)), 60)
	catchUp(f, w, l)
	_, good, err := w.encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Add([]byte(earlierCheckpoint))
	f.Fuzz(func(t *testing.T, data []byte) {
		lastEventOfEarlierFormat(withChecksum(string(data)))
		w := openWork(t, "", memlog.New(), Options{})
		if err := w.decode(data); err != nil {
			if !errors.Is(err, ErrCheckpoint) {
				t.Error(err)
			}
			return
		}
		_, encoded, err := w.encode()
		if err != nil {
			t.Skip(err) // a string field is not valid UTF-8
		}
		again := openWork(t, "", memlog.New(), Options{})
		if err := again.decode(encoded); err != nil {
			t.Errorf("cannot decode the re-encoded checkpoint: %v", err)
		}
	})
}

// BenchmarkRestart loads a checkpoint of 100,000 open jobs and lists them.
func BenchmarkRestart(b *testing.B) {
	l, path := memlog.New(), filepath.Join(b.TempDir(), "open-work")
	w := openWork(b, path, l, Options{})
	for i := range 100_000 {
		write(b, l, fmt.Sprintf("job-01kq3x5t6a7r8e9n0m1d2%06d", i), submitted("tenant", ""))
	}
	catchUp(b, w, l)
	if err := w.Save(); err != nil {
		b.Fatal(err)
	}
	info, err := os.Stat(path)
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		if n := len(openWork(b, path, l, Options{}).OpenJobs()); n != 100_000 {
			b.Fatal(n)
		}
	}
	b.ReportMetric(float64(info.Size())/100_000, "B/job")
}

func BenchmarkOpenWork(b *testing.B) {
	l := memlog.New()
	for i := range 20_000 {
		write(b, l, "job-"+fmt.Sprint(i), submitted("tenant", "pipeline"), &eventv1.TaskVerified{})
	}
	n := 0
	b.ReportAllocs()
	for b.Loop() {
		catchUp(b, openWork(b, "", l, Options{}), l)
		n += 40_000
	}
	b.ReportMetric(float64(n)/b.Elapsed().Seconds(), "events/s")
}

func TestEndedPipelineIsReopenedWhileItHasOpenJobs(t *testing.T) {
	l, path := memlog.New(), filepath.Join(t.TempDir(), "openwork")
	write(t, l, "pipeline-running", &eventv1.PipelineSubmitted{})
	write(t, l, "pipeline-cancelled", &eventv1.PipelineSubmitted{}, &eventv1.PipelineCancelled{})
	write(t, l, "job-a", submitted("", "cancelled"))
	write(t, l, "job-b", submitted("", "cancelled"))
	write(t, l, "job-c", submitted("", "running"))
	w := openWork(t, path, l, Options{})
	catchUp(t, w, l)
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	w = openWork(t, path, l, Options{})
	if got := w.PipelinesToReopen(); !slices.Equal(got, []string{"running", "cancelled"}) {
		t.Errorf("from the checkpoint: %v", got)
	}
	write(t, l, "job-a", &eventv1.JobCancelled{})
	write(t, l, "job-b", &eventv1.JobCancelled{})
	catchUp(t, w, l)
	if got := w.PipelinesToReopen(); !slices.Equal(got, []string{"running"}) {
		t.Errorf("after its jobs were cancelled: %v", got)
	}
}

func TestResumedPipelineAndRequeuedJobsSurviveCheckpoint(t *testing.T) {
	l, path := memlog.New(), filepath.Join(t.TempDir(), "openwork")
	write(t, l, "pipeline-resumed", &eventv1.PipelineSubmitted{}, &eventv1.PipelineFailed{}, &eventv1.PipelineResumed{})
	for _, job := range []string{"job-a", "job-b"} {
		write(t, l, job, submitted("", "cancelled"), &eventv1.JobDeadLettered{}, &eventv1.JobRequeued{})
	}
	reopened := &eventv1.ChunksReopened{Chunks: []*eventv1.ReopenedChunk{{Job: "a"}, {Job: "b", Chunk: 1}}}
	write(t, l, "pipeline-cancelled", &eventv1.PipelineSubmitted{}, reopened, &eventv1.PipelineCancelled{})
	w := openWork(t, path, l, Options{})
	catchUp(t, w, l)
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if got := openWork(t, path, l, Options{}).PipelinesToReopen(); !slices.Equal(got, []string{"resumed", "cancelled"}) {
		t.Errorf("from the checkpoint: %v", got)
	}
}
