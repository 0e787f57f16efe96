package browser

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
	"github.com/shardy-network/orchestrator/gateway/wire"
)

// reconnectScript finishes two tasks without a connection: task 1 fails, and task 2 returns its
// input. It then attaches a connection whose orchestrator has the first two bytes of that output.
const reconnectScript = `
import { credits } from "./credits";
import { hex, sha256 } from "./signed";
import { TaskTable } from "./tasktable";
globalThis.credits = credits;
globalThis.reconnect = async () => {
  const sum = new Uint8Array(32), input = new TextEncoder().encode("output"), sent = [];
  const pool = { run: (r) => ({ result: r.fuel === 1n ? Promise.reject("no memory") : Promise.resolve({ status: 1, fuel: 1n, output: r.input }) }) };
  let table;
  await new Promise((finished) => {
    table = new TaskTable({ sign: async () => new Uint8Array(64) }, { module() {}, shared() {} }, pool, { accepts: () => false }, () => {
      if (table.counts.failed && table.counts.returned) finished();
    });
    for (const n of [1n, 2n]) table.add({ token: n, job: "job", slot: 0, module: sum, inputSum: sum, fuel: n, shape: [], shared: [] }, input, 0);
  });
  table.attach({ send: (...m) => sent.push(...m.map((b) => hex(b))), adjustCredits() {} }, table.held, { sha256: await sha256(input), size: 2 });
  return JSON.stringify(sent);
};
`

func TestTaskTableResumesResultAndReportsFailure(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	tab := openScript(t, reconnectScript)
	var sent []string
	if err := json.Unmarshal([]byte(browsertest.Say[string](tab, "reconnect()")), &sent); err != nil || len(sent) != 4 {
		t.Fatalf("sent %q (%v), want an acknowledgement, a result, its payload and a failure", sent, err)
	}
	message := func(i int) []byte { b, _ := hex.DecodeString(sent[i]); return b }
	m, err := wire.DecodeFromWorker(message(1))
	if r := m.GetTaskResult(); err != nil || r.GetOutputOffset() != 2 || r.GetOutputSize() != 6 || !bytes.Equal(message(2), []byte("tput")) {
		t.Errorf("result %v (%v) with payload %q", m, err, message(2))
	}
	if m, err := wire.DecodeFromWorker(message(3)); err != nil || m.GetTaskFailed().GetToken() != 1 {
		t.Errorf("got %v (%v), want the failure of task 1", m, err)
	}
	// These are cases of the native worker's test.
	for workload, want := range map[string]int{
		"{runners: 1, turnaround: 130, run: 0.5, download: 0, upload: 0, bytes: 0}":      621,
		"{runners: 16, turnaround: 100, run: 10000, download: 0, upload: 0, bytes: 0}":   17,
		"{runners: 2, turnaround: 130, run: 1, download: 16000, upload: 0, bytes: 0}":    4,
		"{runners: 2, turnaround: 130, run: 1, download: 0, upload: 0, bytes: 16 << 20}": 6,
	} {
		if got := browsertest.Say[int](tab, "credits("+workload+")"); got != want {
			t.Errorf("%s: %d credits, want %d", workload, got, want)
		}
	}
}

func TestSlowHandshakeCountsOnlyAfterAResult(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	tab := openScript(t, `import { WorkloadMeter } from "./credits"; globalThis.meter = new WorkloadMeter();`)
	for _, step := range []struct {
		call string
		want int
	}{{"connected(4000)", 500}, {"settled(0, 0, 800)", 800}, {"connected(4000)", 500}, {"connected(30)", 30}} {
		if got := browsertest.Say[int](tab, "(meter."+step.call+", meter.workload(1).turnaround)"); got != step.want {
			t.Errorf("after %s, the turnaround is %d ms, want %d", step.call, got, step.want)
		}
	}
}

// queueScript gives a task table a pool of one thread, which finishes only the tasks whose fuel
// limit is 1. The clock moves only when the script sets it.
const queueScript = `
import { TaskTable } from "./tasktable";
import { ThreadPool } from "./threadpool";
let now = 0, threads = 0;
performance.now = () => now;
globalThis.Worker = class {
  constructor() { threads++; }
  postMessage(run) { if (run.fuel === 1n) this.onmessage({ data: { result: { status: 1, fuel: 1n, output: run.input } } }); }
  terminate() {}
};
const newTable = ({ onGPU = false, downloading = false }) => {
  let token = 0n, changed = () => {};
  const sum = new Uint8Array(32), state = { downloading: false };
  const blobs = { module: () => state.downloading ? new Promise(() => {}) : undefined, shared() {} };
  const gpu = Object.assign(new ThreadPool("", 1), { accepts: () => onGPU });
  const table = new TaskTable({ sign: async () => new Uint8Array(64) }, blobs, new ThreadPool("", 1), gpu, () => changed());
  const add = (fuel) => table.add({ token: ++token, job: "job", slot: 0, module: sum, inputSum: sum, fuel, shape: [], shared: [], timeout: 1e9 }, sum, 0);
  return {
    table,
    async finishShortTask() {
      await new Promise((resolve) => { changed = () => table.counts.returned && resolve(); add(1n); });
      state.downloading = downloading;
    },
    // A task reaches its pool through promises alone, so it has done so before a timer fires.
    async addLongTasks(n) {
      while (n--) add(2n);
      await new Promise((resolve) => setTimeout(resolve));
    },
  };
};
globalThis.threadsAfterDrop = async () => {
  const { table, addLongTasks } = newTable({});
  await addLongTasks(100);
  table.drop(table.held);
  return threads;
};
globalThis.runTimes = async (how) => {
  const { table, finishShortTask, addLongTasks } = newTable(how), times = [];
  const measure = () => times.push(Math.round(table.workload(1).run));
  await finishShortTask();
  now += 900;
  await addLongTasks(3);
  measure();
  now += 5000;
  measure();
  table.drop(table.held);
  measure();
  return times.join(" ");
};
`

// Stopping a run frees its thread, which must not start a task that is being dropped too.
func TestDroppedTasksStartNoThreads(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	if got := browsertest.Say[int](openScript(t, queueScript), "threadsAfterDrop()"); got != 1 {
		t.Errorf("%d threads were started, want 1", got)
	}
}

// After a short task and an idle period, tasks arrive and wait for 5 s. The run time, from which the
// credits follow, must include that wait for as long as it lasts.
func TestWaitingTasksLowerCredits(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	tab := openScript(t, queueScript)
	for _, how := range []string{"{}", "{onGPU: true}", "{downloading: true}"} {
		if got, want := browsertest.Say[string](tab, "runTimes("+how+")"), "0 5000 0"; got != want {
			t.Errorf("%s: the run times are %s ms, want %s", how, got, want)
		}
	}
}

// reassignScript starts task 1, reconnects, and receives the same job as task 2. It returns the number of runs and the
// tokens of the results.
const reassignScript = `
import { TaskTable } from "./tasktable";
globalThis.reassign = async () => {
  const sum = new Uint8Array(32), run = Promise.withResolvers(), returned = Promise.withResolvers();
  let runs = 0;
  const pool = { run: () => (runs++, { result: run.promise }) };
  const table = new TaskTable({ sign: async () => new Uint8Array(64) }, { module() {}, shared() {} }, pool, { accepts: () => false }, () => {
    if (table.counts.returned) returned.resolve();
  });
  const add = (token, slot) => table.add({ token, job: "job", slot, module: sum, inputSum: sum, fuel: 1n, shape: [], shared: [] }, sum, 0);
  add(1n, 0);
  table.attach({ send() {}, adjustCredits() {} }, table.held, { sha256: sum, size: 0 });
  add(2n, 1);
  run.resolve({ status: 1, fuel: 1n, output: sum });
  await returned.promise;
  return runs + " run for " + [...table.sent.keys()];
};
`

func TestTabContinuesItsRunInAnotherSlot(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	if got := browsertest.Say[string](openScript(t, reassignScript), "reassign()"); got != "1 run for 2" {
		t.Errorf("got %s, want 1 run for 2", got)
	}
}
