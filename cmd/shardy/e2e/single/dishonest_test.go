package single

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// TestDishonestWorkersAreOutvoted runs four honest workers and two dishonest ones that return
// different wrong results.
func TestDishonestWorkersAreOutvoted(t *testing.T) {
	s := site.Open(t, site.QuickPolicy())
	honest := s.StartWorkers(4)
	dishonest := []*site.Worker{s.StartWorker("liar-a", s.Addr, "--dishonest", "lie"), s.StartWorker("liar-b", s.Addr, "--dishonest", "lie")}
	s.AwaitAdmitted(dishonest...)
	s.AwaitIdle(6)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.SmallTasks(site.Rand(t), soaktest.Size(60, 60, 200))
	s.Submit(primes, "lied", tasks, nil)
	s.AwaitVerified(tasks)
	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, tasks)
	s.CheckVerifiedOnce(h)
	contradicted := h.Contradicted()
	for _, w := range honest {
		if n := contradicted[w.Key]; n > 0 {
			t.Errorf("%s is honest and was contradicted %d times", w.Name, n)
		}
	}
	for _, w := range dishonest {
		n := contradicted[w.Key]
		if n == 0 {
			t.Errorf("%s was never contradicted", w.Name)
		}
		t.Logf("%s was contradicted %d times", w.Name, n)
	}
	// Every result of a dishonest worker is wrong, so each one that belongs to a decided job must
	// be contradicted.
	results := map[string]int{}
	for job, slots := range h.Replicas {
		// A failed ringer is dead-lettered, so dead letters count as decided.
		if len(h.Verified[job])+len(h.DeadLettered[job]) == 0 {
			continue
		}
		for _, key := range slots {
			results[key]++
		}
	}
	for _, w := range dishonest {
		if results[w.Key] != contradicted[w.Key] {
			t.Errorf("%s returned %d results to decided jobs, %d were contradicted", w.Name, results[w.Key], contradicted[w.Key])
		}
	}
	t.Logf("event counts: %v", h.Counts)
	s.CheckLog()
}

// withoutQuarantine returns a policy under which dishonest workers keep receiving tasks.
func withoutQuarantine() *eventv1.Policy {
	p := site.QuickPolicy()
	p.Admission.Quarantine = &eventv1.QuarantinePolicy{Disabled: true}
	return p
}

// TestDishonestWorkerIsQuarantined checks that a quarantine limits the wrong results, is visible, survives a restart
// and can be lifted.
func TestDishonestWorkerIsQuarantined(t *testing.T) {
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(3)
	dishonest := s.StartWorker("liar", s.Addr, "--dishonest", "lie")
	s.AwaitAdmitted(dishonest)
	s.AwaitIdle(4)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.SmallTasks(site.Rand(t), 300)
	s.Submit(primes, "before", tasks[:250], nil)
	s.AwaitVerified(tasks[:250])
	s.AwaitListed(dishonest.Key[:8], "worker", "list", "--state", "quarantined")
	if out := s.MustRun("worker", "describe", dishonest.Key).Out; !strings.Contains(out, "because the referee found") {
		t.Errorf("worker describe does not give the cause:\n%s", out)
	}

	s.Stop()
	before := s.ReadHistory().Contradicted()[dishonest.Key]
	s.Start()
	s.AwaitIdle(3)
	s.AwaitListed(dishonest.Key[:8], "worker", "list", "--state", "quarantined")
	s.Submit(primes, "during", tasks[250:], nil)
	s.AwaitVerified(tasks[250:])
	s.MustRun("worker", "reinstate", dishonest.Key)
	s.AwaitIdle(4)
	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, tasks)
	if n := h.Contradicted()[dishonest.Key]; n != before || n < 3 || n > 64 || h.Counts["WorkerQuarantined"] != 1 {
		t.Errorf("contradicted %d times before the restart and %d in all; event counts: %v", before, n, h.Counts)
	}
	s.CheckLog()
}

// TestRefereeBreaksTie runs one honest and one dishonest worker. No worker is left for a second
// wave, so the referee decides.
func TestRefereeBreaksTie(t *testing.T) {
	t.Parallel()
	p := withoutQuarantine()
	p.NoWorkerPatienceMs = uint32(site.Scale(time.Second).Milliseconds())
	s := site.Open(t, p)
	honest := s.StartWorkers(1)[0]
	dishonest := s.StartWorker("liar", s.Addr, "--dishonest", "lie")
	s.AwaitAdmitted(dishonest)
	s.AwaitIdle(2)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.SmallTasks(site.Rand(t), 10)
	s.Submit(primes, "disputed", tasks, nil)
	s.AwaitVerified(tasks)
	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, tasks)
	for _, task := range tasks {
		for _, v := range h.Verified[task.ID] {
			if v.Basis != eventv1.VerdictBasis_VERDICT_BASIS_REFEREE {
				t.Errorf("job %s was decided by %s", task.ID, v.Basis)
			}
		}
	}
	contradicted := h.Contradicted()
	if contradicted[honest.Key] != 0 || contradicted[dishonest.Key] != len(tasks) {
		t.Errorf("the honest worker was contradicted %d times and the dishonest one %d times, want 0 and %d", contradicted[honest.Key], contradicted[dishonest.Key], len(tasks))
	}
	s.CheckLog()
}

// TestAllWorkersCollude runs workers that all return the same wrong result, so voting alone would
// always accept it. A near-zero allowance makes the orchestrator check every verdict.
func TestAllWorkersCollude(t *testing.T) {
	p := withoutQuarantine()
	p.Standard.MaxWrongPerMillion, p.Allowance = 1, &eventv1.AllowancePolicy{Span: 1}
	s := site.Open(t, p)
	colluders := s.StartWorkers(2, "--dishonest", "collude")
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.SmallTasks(site.Rand(t), 20)
	s.Submit(primes, "wrong", tasks, nil)
	s.AwaitVerified(tasks)
	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, tasks)
	contradicted := h.Contradicted()
	for _, w := range colluders {
		if n := contradicted[w.Key]; n != len(tasks) {
			t.Errorf("%s was contradicted %d times, want %d", w.Name, n, len(tasks))
		}
	}
	s.CheckLog()
}

func TestVerdictsOfBannedWorkersAreNotReused(t *testing.T) {
	p := withoutQuarantine()
	p.RefereeCpuMsPerMinute = 0 // The sample would correct the verdicts.
	s := site.Open(t, p)
	colluders := s.StartWorkers(2, "--dishonest", "collude")
	run := s.NewMarkedRun(site.Rand(t))
	s.MustRun(run.Args()...)
	for _, w := range colluders {
		s.MustRun("worker", "ban", w.Key, "--reason", "wrong results", "--yes")
	}
	s.AwaitAdmitted(s.StartWorker("honest-1", s.Addr), s.StartWorker("honest-2", s.Addr))
	s.RunMarked(run)
}

// TestRefereeWorker checks that a worker named by --referee runs the referee's checks and no other
// tasks. When it is unavailable, the orchestrator runs the checks itself.
func TestRefereeWorker(t *testing.T) {
	p := withoutQuarantine()
	p.Standard.MaxWrongPerMillion, p.Allowance = 1, &eventv1.AllowancePolicy{Span: 1}
	s := site.Open(t, p)
	referee := s.StartWorker("own", s.Addr)
	s.Stop()
	s.Flags = append(s.Flags, "--referee", referee.Key)
	s.Start()
	s.AwaitAdmitted(referee)
	s.StartWorkers(2, "--dishonest", "collude")
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.SmallTasks(site.Rand(t), 20)
	s.Submit(primes, "first", tasks[:10], nil)
	s.AwaitVerified(tasks[:10])
	referee.Kill()
	s.Submit(primes, "second", tasks[10:], nil)
	s.AwaitVerified(tasks[10:])
	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, tasks)
	checks := 0
	for _, slots := range h.Replicas {
		if slots[0] == referee.Key {
			checks++
		}
	}
	if checks != 10 {
		t.Errorf("the referee worker ran %d checks, want 10", checks)
	}
	s.CheckLog()
}

// squaresKernel has 1,024 workgroups. It is expensive enough that the referee does not start a
// dispute by running all of it.
const squaresKernel = `//! dispatch main 1024 1 1
@group(0) @binding(0) var<storage, read> seed: array<u32, 1>;
@group(0) @binding(1) var<storage, read_write> result: array<u32, 65536>;
@compute @workgroup_size(64)
fn main(@builtin(global_invocation_id) id: vec3<u32>) {
  let n = seed[0] + id.x;
  var x = 0u;
  for (var i = 0; i < 2000; i++) { x += n; }
  result[id.x] = x * n;
}`

// TestOneWorkgroupRefutesWrongResult runs a kernel on two honest workers and a dishonest one. With
// a margin of one, the vote contradicts the dishonest worker. With a margin of two, the referee
// does so by running one of the 1,024 workgroups.
func TestOneWorkgroupRefutesWrongResult(t *testing.T) {
	p := withoutQuarantine()
	p.Standard.Margin, p.RingerPerMillion = 1, 0
	s := site.Open(t, p)
	honest := s.StartWorkers(2)
	dishonest := s.StartWorker("liar", s.Addr, "--dishonest", "lie")
	s.AwaitAdmitted(dishonest)
	s.AwaitIdle(3)
	k, err := wgsl.Parse([]byte(squaresKernel))
	s.Must(err)
	admitted, err := s.Modules.AdmitModule(t.Context(), &operatorv1.AdmitModuleRequest{Module: []byte(squaresKernel)})
	s.Must(err)
	const seed = 3
	bases := []eventv1.VerdictBasis{eventv1.VerdictBasis_VERDICT_BASIS_QUORUM, eventv1.VerdictBasis_VERDICT_BASIS_REFEREE}
	req, tasks := &operatorv1.SubmitJobsRequest{}, make([]*site.Task, len(bases))
	for i := range bases {
		req.Jobs = append(req.Jobs, &operatorv1.NewJob{
			Payload: []byte{seed, 0, 0, 0}, Spec: &eventv1.JobSpec{Module: admitted.Module.Name, FuelLimit: k.Cost(), RequestId: bases[i].String()},
			Overrides: &operatorv1.PolicyOverrides{Redundancy: 3, MaxReplicas: 3, Margin: uint32(i + 1)},
		})
		tasks[i] = &site.Task{}
	}
	res, err := s.Jobs.SubmitJobs(t.Context(), req)
	s.Must(err)
	s.Must(site.RecordIDs(tasks, res))
	s.AwaitVerified(tasks)
	var right []byte
	for n := uint32(seed); n < seed+65536; n++ {
		right = binary.LittleEndian.AppendUint32(right, 2000*n*n)
	}
	want := sha256.Sum256(right)
	explanation := s.MustRun("audit", "explain", tasks[1].ID).Out
	s.Stop()
	h := s.ReadHistory()
	for i, task := range tasks {
		v := h.Verified[task.ID][0]
		if v.Basis != bases[i] || len(v.Agreeing) != 2 || len(v.Contradicted) != 1 || h.Replicas[task.ID][v.Contradicted[0]] != dishonest.Key {
			t.Errorf("honest workers %s and %s: unexpected verdict %v", honest[0].Key, honest[1].Key, v)
		}
		if !bytes.Equal(v.Output.Sha256, want[:]) {
			t.Errorf("the output of job %d is wrong", i)
		}
	}
	if !strings.Contains(explanation, "1 workgroup of 1024") || h.Counts["RefereeDecided"] != 1 {
		t.Errorf("got %d referee decisions, want 1 that ran one workgroup: %s", h.Counts["RefereeDecided"], explanation)
	}
	s.CheckLog()
}

const twiceKernel = `//! dispatch main 2 1 1
@group(0) @binding(0) var<storage, read> a: array<u32, 2>;
@group(0) @binding(1) var<storage, read_write> b: array<u32, 2>;
@compute @workgroup_size(1)
fn main(@builtin(global_invocation_id) id: vec3<u32>) { b[id.x] = 2 * a[id.x]; }`

// TestSpotCheckCorrectsColluders has both workers sign the same wrong kernel output and win the
// vote. The orchestrator then recomputes some workgroups of the accepted result and must correct
// the verdict.
func TestSpotCheckCorrectsColluders(t *testing.T) {
	p := site.QuickPolicy()
	p.RingerPerMillion = 1_000_000
	s := site.Open(t, p)
	colluders := s.StartWorkers(2, "--dishonest", "collude")
	k, err := wgsl.Parse([]byte(twiceKernel))
	s.Must(err)
	admitted, err := s.Modules.AdmitModule(t.Context(), &operatorv1.AdmitModuleRequest{Module: []byte(twiceKernel)})
	s.Must(err)
	res, err := s.Jobs.SubmitJobs(t.Context(), &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{{
		Payload: []byte{1, 0, 0, 0, 2, 0, 0, 0}, Spec: &eventv1.JobSpec{Module: admitted.Module.Name, FuelLimit: k.Cost()},
	}}})
	s.Must(err)
	task := &site.Task{}
	s.Must(site.RecordIDs([]*site.Task{task}, res))
	s.Poll("the verdict is corrected", func() bool {
		return strings.Contains(s.MustRun("audit", "explain", task.ID).Out, "had been accepted, which was WRONG")
	})
	s.Stop()
	h := s.ReadHistory()
	right := sha256.Sum256([]byte{2, 0, 0, 0, 4, 0, 0, 0})
	if v := h.Verified[task.ID]; len(v) != 2 || !v[1].Corrects || !bytes.Equal(v[1].Output.Sha256, right[:]) {
		t.Errorf("got verdicts %v, want a second one that corrects the first", v)
	}
	contradicted := h.Contradicted()
	for _, w := range colluders {
		if contradicted[w.Key] != 1 {
			t.Errorf("%s was contradicted %d times, want once", w.Name, contradicted[w.Key])
		}
	}
	s.CheckLog()
}

// multiPassKernel computes the same output as squaresKernel in three passes.
const multiPassKernel = `//! dispatch fill 1024 1 1
//! dispatch add 1024 1 1
//! dispatch finish 1024 1 1
@group(0) @binding(0) var<storage, read> seed: array<u32, 1>;
@group(0) @binding(1) var<storage, read_write> n: array<u32, 65536>;
@group(0) @binding(2) var<storage, read_write> result: array<u32, 65536>;
@compute @workgroup_size(64) fn fill(@builtin(global_invocation_id) id: vec3<u32>) { n[id.x] = seed[0] + id.x; }
@compute @workgroup_size(64) fn add(@builtin(global_invocation_id) id: vec3<u32>) {
  var x = 0u;
  for (var i = 0; i < 2000; i++) { x += n[id.x]; }
  result[id.x] = x;
}
@compute @workgroup_size(64) fn finish(@builtin(global_invocation_id) id: vec3<u32>) { result[id.x] = result[id.x] * n[id.x]; }`

// TestDisputeFindsFirstDivergingPass runs a multi-pass kernel on two honest workers and a dishonest
// one. The referee requests intermediate results from one honest worker and from the dishonest one,
// and then computes a single workgroup.
func TestDisputeFindsFirstDivergingPass(t *testing.T) {
	p := site.QuickPolicy()
	p.RingerPerMillion = 0
	s := site.Open(t, p)
	s.StartWorkers(2)
	dishonest := s.StartWorker("liar", s.Addr, "--dishonest", "lie")
	s.AwaitAdmitted(dishonest)
	s.AwaitIdle(3)
	k, err := wgsl.Parse([]byte(multiPassKernel))
	s.Must(err)
	admitted, err := s.Modules.AdmitModule(t.Context(), &operatorv1.AdmitModuleRequest{Module: []byte(multiPassKernel)})
	s.Must(err)
	const seed = 3
	res, err := s.Jobs.SubmitJobs(t.Context(), &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{{
		Payload: []byte{seed, 0, 0, 0}, Spec: &eventv1.JobSpec{Module: admitted.Module.Name, FuelLimit: k.Cost()},
		Overrides: &operatorv1.PolicyOverrides{Redundancy: 3, MaxReplicas: 3, Margin: 2},
	}}})
	s.Must(err)
	tasks := []*site.Task{{}}
	s.Must(site.RecordIDs(tasks, res))
	s.AwaitVerified(tasks)
	explanation := s.MustRun("audit", "explain", tasks[0].ID).Out
	_, evidence, _ := strings.Cut(explanation, "the start and end of that part: ")
	evidence, _, _ = strings.Cut(evidence, ".\n")
	jobs := strings.Split(evidence, ", ")
	wrong := 0
	for _, id := range jobs { // Each piece of evidence is an ordinary job that can be rerun.
		file := filepath.Join(t.TempDir(), id)
		s.MustRun("audit", "bundle", id, "--output", file)
		if s.Shardy("audit", "check", file, "--rerun").Code != 0 {
			wrong++
		}
	}
	if len(jobs) != 2 || wrong != 1 {
		t.Errorf("evidence jobs %q: %d are wrong, want 1 of 2: %s", jobs, wrong, explanation)
	}
	s.Stop()
	h := s.ReadHistory()
	var right []byte
	for n := uint32(seed); n < seed+65536; n++ {
		right = binary.LittleEndian.AppendUint32(right, 2000*n*n)
	}
	want := sha256.Sum256(right)
	v := h.Verified[tasks[0].ID][0]
	if v.Basis != eventv1.VerdictBasis_VERDICT_BASIS_REFEREE || len(v.Agreeing) != 2 || len(v.Contradicted) != 1 ||
		h.Replicas[tasks[0].ID][v.Contradicted[0]] != dishonest.Key || !bytes.Equal(v.Output.Sha256, want[:]) {
		t.Errorf("unexpected verdict %v", v)
	}
	if !strings.Contains(explanation, "in pass 1 of 3") || h.Counts["RefereeDecided"] != 1 {
		t.Errorf("got %d referee decisions, want 1 about the first pass: %s", h.Counts["RefereeDecided"], explanation)
	}
	s.CheckLog()
}
