package federation

import (
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestSharedFleet checks that every worker computes for whichever operator has work. It logs the figures for the
// manual, but does not judge them, because they depend on the machine.
func TestSharedFleet(t *testing.T) {
	f := startFederation(t, federationConfig{validators: 4, flags: []string{"--mesh-endpoint", "listen"}})
	var workers []*site.Worker
	for i := range 8 {
		o := f.operators[i%len(f.operators)]
		workers = append(workers, o.StartWorker(fmt.Sprint("worker-", i), o.Addr,
			"--mesh-genesis", f.genesisFile(), "--mesh-allow-private", "--cache-dir", "none", "--drain-timeout", "1ms"))
	}
	for _, o := range f.operators {
		o.AwaitAdmitted(workers...)
	}
	first := f.operators[0]
	second := f.operators[1]
	logBusyShare(t, "without work", workers)

	first.submitBacklog()
	first.awaitResults(workers, 1)
	logBusyShare(t, "with one operator's work", workers)

	second.submitBacklog()
	second.awaitResults(workers, 1)
	killed := time.Now()
	first.Server.Kill()
	second.awaitResults(workers, 2) // A worker's first result may be from a task that began before the kill.
	t.Logf("%.1f s after its death, every worker has computed a whole task of another", time.Since(killed).Seconds())
	logBusyShare(t, "with the other operator's work", workers)
	for _, w := range workers {
		w.Kill()
	}
}

// submitBacklog submits more work than the test lets the fleet finish.
func (o *operator) submitBacklog() {
	module := o.admitPrimes()
	for batch := range 10 {
		tasks := make([]*site.Task, 250)
		for i := range tasks {
			low := uint64(batch*len(tasks) + i)
			tasks[i] = &site.Task{Low: low, High: low + site.LongTaskWidth/2}
		}
		o.Submit(module, fmt.Sprint("backlog-", batch), tasks, nil)
	}
}

// awaitResults waits until each worker has returned n more results.
func (o *operator) awaitResults(workers []*site.Worker, n int) {
	results := map[string]int{}
	o.AwaitEvent("all workers compute for "+o.name, o.Head(), []string{"ReplicaReturned"}, func(e *site.Event) bool {
		results[hex.EncodeToString(e.Fact.(*eventv1.ReplicaReturned).Worker)]++
		return !slices.ContainsFunc(workers, func(w *site.Worker) bool { return results[w.Key] < n })
	})
}

// logBusyShare reports a figure of the manual. Measuring it keeps all cores busy for seconds, so only a soak run does.
func logBusyShare(t *testing.T, when string, workers []*site.Worker) {
	t.Helper()
	if soaktest.Enabled() {
		t.Logf("%s, the fleet is %.0f%% busy", when, 100*busyShare(workers))
	}
}

// busyShare returns the mean fraction of the workers that have a sandbox which runs or waits for a CPU.
func busyShare(workers []*site.Worker) float64 {
	const samples = 40
	children := map[string][]string{} // directories by the parent's process ID
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range processes {
		_, parent := processState(dir)
		children[parent] = append(children[parent], dir)
	}
	busy := 0
	for range samples {
		time.Sleep(100 * time.Millisecond)
		for _, w := range workers {
			if slices.ContainsFunc(children[strconv.Itoa(w.Pid())], isRunnable) {
				busy++
			}
		}
	}
	return float64(busy) / float64(samples*len(workers))
}

func isRunnable(process string) bool {
	threads, _ := filepath.Glob(process + "/task/*")
	return slices.ContainsFunc(threads, func(dir string) bool {
		state, _ := processState(dir)
		return state == "R"
	})
}

// processState returns empty strings for a process that has ended.
func processState(dir string) (state, parent string) {
	stat, _ := os.ReadFile(dir + "/stat")
	_, rest, _ := strings.Cut(string(stat), ") ")
	_, _ = fmt.Sscan(rest, &state, &parent)
	return state, parent
}
