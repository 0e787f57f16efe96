package dispatch_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A job with shared data waits for a worker that supports shared data, and its timeout includes the
// download.
func TestSharedDataNeedsAWorkerThatTakesIt(t *testing.T) {
	m := dispatch.New(dispatch.Config{TransferBytesPerMs: 250})
	s := seek("data", 0)
	s.Spec.Shared = []*eventv1.BlobRef{{Size: 10_000_000}, {Size: 15_000_000}}
	m.Seek(s)
	m.Ready(worker("old"))
	if placed := m.Match(0, 0, 9); len(placed) > 0 {
		t.Fatalf("placed %s", formatPlacements(placed))
	}
	if why := strings.Join(m.Explain("data"), "\n"); !strings.Contains(why, "1 without support for shared data") {
		t.Error(why)
	}
	able := worker("able")
	able.SharedData = true
	m.Ready(able)
	m.Seek(seek("plain", 0, 1))
	placed := m.Match(0, 0, 9)
	if len(placed) != 3 {
		t.Fatalf("placed %s", formatPlacements(placed))
	}
	for _, p := range placed {
		if p.Job == "data" && (string(p.Dispatch.Worker) != "able" || p.Dispatch.ExecutionTimeoutMs < 100_000) {
			t.Errorf("placed with worker %s and a timeout of %d ms", p.Dispatch.Worker, p.Dispatch.ExecutionTimeoutMs)
		}
	}
}

// seekWithSharedData requests two slots of a job with 25 MB of shared data, which is the same for
// all such jobs.
func seekWithSharedData(job string) actors.Seek {
	s := seek(job, 0, 1)
	s.Spec.Shared = []*eventv1.BlobRef{{Sha256: []byte("data"), Size: 25_000_000}}
	return s
}

func sharedDataWorker(name string) dispatch.Worker {
	w := worker(name)
	w.SharedData = true
	return w
}

// finish releases the placed slots, as returned or as lost, and forgets their job.
func finish(m *dispatch.Matcher, returned bool, placed ...dispatch.Placement) {
	for _, p := range placed {
		m.Release(actors.Release{Job: p.Job, Holder: holder(p.Slot, string(p.Dispatch.Worker)), Returned: returned})
	}
	m.Forget(placed[0].Job)
}

// Workers that have the data are preferred for one slot of a job. The other slot rotates among all
// workers, so that the first workers to have the data cannot monopolise the jobs.
func TestLocalityAppliesOnlyToFirstSlot(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	for i := range 6 { // In a larger fleet, a worker with the data also needs a turn.
		m.Ready(sharedDataWorker(fmt.Sprintf("w%02d", i)))
	}
	m.Seek(seekWithSharedData("first"))
	first := m.Match(0, 0, 9)
	finish(m, true, first...)
	has := map[string]bool{string(first[0].Dispatch.Worker): true, string(first[1].Dispatch.Worker): true}
	newHolders := 0
	for i := range 10 {
		m.Seek(seekWithSharedData(fmt.Sprint("j", i)))
		placed := m.Match(uint64(i), 0, 9)
		if len(placed) != 2 || !has[string(placed[0].Dispatch.Worker)] {
			t.Fatalf("job %d: placed %s; workers with the data: %v", i, formatPlacements(placed), has)
		}
		if other := string(placed[1].Dispatch.Worker); !has[other] {
			newHolders++
			has[other] = true
		}
		finish(m, true, placed...)
	}
	if newHolders < 3 {
		t.Errorf("%d new workers received the data in 10 jobs, want at least 3", newHolders)
	}
}

// The execution timeout includes the download unless the worker is known to have the data.
func TestTimeoutIncludesDownloadOfUncachedData(t *testing.T) {
	m := dispatch.New(dispatch.Config{TransferBytesPerMs: 250})
	only := sharedDataWorker("only")
	m.Ready(only)
	run := 0
	for _, c := range []struct {
		name     string
		before   func()
		returned bool
		fetches  bool
	}{
		{"at first", func() {}, true, true},
		{"once it has returned a result", func() {}, false, false},
		{"after it has lost a slot", func() {}, true, true},
		{"again", func() {}, true, false},
		{"after a reconnect", func() { m.Gone(only.Key); m.Ready(only) }, true, true},
	} {
		c.before()
		run++
		m.Seek(seekWithSharedData(fmt.Sprint("j", run)))
		placed := m.Match(0, 0, 9)
		if len(placed) != 1 || (placed[0].Dispatch.ExecutionTimeoutMs >= 100_000) != c.fetches {
			t.Errorf("%s: %s for %d ms", c.name, formatPlacements(placed), placed[0].Dispatch.ExecutionTimeoutMs)
		}
		finish(m, c.returned, placed...)
	}
}

// A worker's cache may hold only one dataset, so the timeout includes the download of any dataset
// but the most recent.
func TestOnlyLatestDatasetCountsAsCached(t *testing.T) {
	m := dispatch.New(dispatch.Config{TransferBytesPerMs: 250})
	m.Ready(sharedDataWorker("only"))
	for i, c := range []struct {
		data    string
		fetches bool
	}{{"a", true}, {"a", false}, {"b", true}, {"a", true}, {"a", false}} {
		s := seekWithSharedData(fmt.Sprint("j", i))
		s.Spec.Shared[0].Sha256 = []byte(c.data)
		m.Seek(s)
		placed := m.Match(0, 0, 9)
		if len(placed) != 1 || (placed[0].Dispatch.ExecutionTimeoutMs >= 100_000) != c.fetches {
			t.Errorf("task %d, with %s: %s for %d ms", i, c.data, formatPlacements(placed), placed[0].Dispatch.ExecutionTimeoutMs)
		}
		finish(m, true, placed...)
	}
}
