package main

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/projections/audit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestMain runs the program instead of the tests if the test binary was started as a child process.
func TestMain(m *testing.M) {
	sandbox.ServeChild()
	if os.Getenv(childEnv) != "" {
		os.Exit(command(context.Background(), os.Args[1:], os.Stdout, os.Stderr))
	}
	os.Exit(m.Run())
}

// TestEnrolledWorkersSkipBenchmarks checks that the generated history passes an audit and suffices
// for admission.
func TestEnrolledWorkersSkipBenchmarks(t *testing.T) {
	dir := t.TempDir()
	all := enrolledWorkers("run", 2, 3, true)
	if err := enrol(t.Context(), dir, all); err != nil {
		t.Fatal(err)
	}
	log, err := openLog(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	r, err := audit.Replay(t.Context(), log, audit.Options{})
	if err != nil || !r.Clean() || r.Streams != 6 {
		t.Fatalf("audit: %+v, %v", r, err)
	}
	to := actors.WorkerAddress(all[4].key)
	e := worker.EntityType.Open(to.ID)
	for rec, err := range log.Read(t.Context(), to.Stream(), events.Span{}) {
		if err != nil {
			t.Fatal(err)
		}
		f, err := events.Decode(rec)
		if err != nil {
			t.Fatal(err)
		}
		if err := e.Evolve(f); err != nil {
			t.Fatal(err)
		}
	}
	d, err := e.Decide(actors.Rules, &eventv1.Command{AtUs: time.Now().UnixMicro(), Kind: &eventv1.Command_AdmitWorker{
		AdmitWorker: &eventv1.AdmitWorker{Policy: policy.Default().Admission},
	}})
	if reply, ok := d.Reply.(worker.AdmitReply); err != nil || !ok || reply.Tier != 2 {
		t.Errorf("AdmitWorker returned %+v, %v; want tier 2", d.Reply, err)
	}
}

func TestKeysDiffer(t *testing.T) {
	seen := map[string]bool{}
	for _, m := range append(enrolledWorkers("run", 3, 4, true), enrolledWorkers("other", 3, 4, true)...) {
		seen[string(m.key)] = true
		seen[string(m.owner)] = true
	}
	if len(seen) != 2*(12+3) {
		t.Errorf("%d different keys, want 30", len(seen))
	}
}

// TestRun runs a short measurement with real processes in every mode that is quick enough.
func TestRun(t *testing.T) {
	soaktest.SkipShort(t)
	for _, args := range [][]string{
		{"-mode", "reassign", "-n", soaktest.Size("", "2", "4"), "-rate", "50"},
		{"-mode", "sat", "-window", "64"},
		{"-mode", "open", "-rate", "100", "-attest=false"},
		{"-mode", "sat", "-window", "64", "-mesh", "1", "-share", "1"},
		{"-mode", "idle", "-n", "40", "-procs", "2"},
		{"-mode", "restart", "-open", "200"},
		{"-mode", "startup", "-past", "20"},
	} {
		t.Run(args[1], func(t *testing.T) {
			t.Parallel()
			checkRun(t, args)
		})
	}
	t.Run("reused directory", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		checkRun(t, []string{"-mode", "replay", "-window", "64", "-folder", dir})
		checkRun(t, []string{"-mode", "sat", "-window", "64", "-folder", dir, "-request-ids"})
	})
}

// checkRun runs the benchmark with args, which start with -mode, and checks its result.
func checkRun(t *testing.T, args []string) {
	t.Helper()
	f := runBench(t, append(args, "-dur", soaktest.Size("", "500ms", "1s")))
	if len(missing(args[1], f)) > 0 { // A busy machine may finish no job in so short a time.
		f = runBench(t, append(args, "-dur", "20s"))
	}
	if n, ok := f["errors"]; ok && n != 0.0 {
		t.Errorf("%v errors: %v", n, f["last_err"])
	}
	if n, ok := f["dups"]; ok && n != 0.0 {
		t.Errorf("%v duplicate verdicts", n)
	}
	for _, name := range missing(args[1], f) {
		t.Errorf("%s = %v, want a positive value", name, f[name])
	}
	if args[1] == "replay" && (f["divergences"] != 0.0 || f["undecidable"] != 0.0) {
		t.Errorf("the run's log diverges: %v", f["first"])
	}
	if n, _ := f["paid"].(float64); slices.Contains(args, "-mesh") && n <= 0 {
		t.Errorf("paid = %v, want a positive value", f["paid"])
	}
}

func runBench(t *testing.T, args []string) (f metrics) {
	t.Helper()
	var out bytes.Buffer
	args = append(args, "-warm", "300ms", "-drain", "2m", "-data", t.TempDir())
	if code := command(t.Context(), args, &out, t.Output()); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	t.Log(out.String())
	if err := json.Unmarshal(out.Bytes(), &f); err != nil {
		t.Fatal(err)
	}
	return f
}

// missing returns the names of a mode's metrics that should be positive but are not.
func missing(mode string, f metrics) (names []string) {
	positive := map[string][]string{
		"sat":      {"jobs", "jobs_per_s", "p50_ms", "p99_ms", "cpu_server_s_per_1k", "cpu_worker_s_per_1k", "disk_bytes_per_job", "pss_server_mib"},
		"open":     {"jobs", "p50_ms", "p99_ms", "verified"},
		"replay":   {"events", "commands", "events_per_s"},
		"idle":     {"rss_bytes_per_conn_after_gc", "connects_per_s"},
		"reassign": {"slots_lost", "slots_reassigned", "p50_ms"},
		"startup":  {"killed_s", "stopped_rss_mib"},
		"restart":  {"dispatching_s", "drained_per_s"},
	}
	for _, name := range positive[mode] {
		if v, _ := f[name].(float64); v <= 0 {
			names = append(names, name)
		}
	}
	return names
}
