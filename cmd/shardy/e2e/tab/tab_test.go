package tab

import (
	"context"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// join opens the worker page in a new tab and clicks the start button.
func join(s *site.Site, browser context.Context) *browsertest.Tab {
	s.Helper()
	tab := browsertest.Open(s.T, browser, s.URL()+"/join", site.Timeout(30*time.Second))
	tab.Await(`document.getElementById("go").disabled === false`)
	tab.Do(chromedp.Click("#go"))
	return tab
}

// awaitState waits until the page shows one of the given worker states.
func awaitState(tab *browsertest.Tab, names ...string) {
	tab.Helper()
	tab.Await(fmt.Sprintf(`%q.split("|").includes(document.getElementById("state-name").textContent)`, strings.Join(names, "|")))
}

func keyOf(tab *browsertest.Tab) string {
	tab.Helper()
	return browsertest.Say[string](tab, `document.getElementById("key").textContent`)
}

// setLifecycleState freezes or resumes a page.
func setLifecycleState(tab *browsertest.Tab, state page.SetWebLifecycleStateState) {
	tab.Helper()
	if _, err := chromedp.Call(tab.Context, page.SetWebLifecycleState, page.SetWebLifecycleStateParams{State: state}); err != nil {
		tab.Fatal(err)
	}
}

// TestTabLifecycle verifies jobs with a tab and a native worker while the tab is reloaded, drained,
// reinstated, replaced by a second tab that was waiting, frozen and stopped.
func TestTabLifecycle(t *testing.T) {
	soaktest.SkipShort(t)
	browser := browsertest.Start(t)
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(1)
	module := s.AdmitModule("primes", site.Task{Low: 2, High: 100}.Chunk())
	tab := join(s, browser)
	awaitState(tab, "Ready", "Working")
	key := keyOf(tab)
	s.AwaitIdle(2)

	tasks := site.SmallTasks(site.Rand(t), 40)
	s.Submit(module, "first", tasks, nil)
	s.AwaitVerified(tasks)
	tab.Await(`Number(document.getElementById("recorded").textContent) >= 40`)
	tab.Await(`Number(document.getElementById("agreed").textContent) >= 40 && document.getElementById("contradicted").textContent === "0"`)
	var saved struct {
		Receipts []struct {
			Kind, Worker string
			Attested     bool
		}
	}
	// One stored receipt covers the results of five seconds, so a slow run needs several.
	for stored := 1; len(saved.Receipts) < len(tasks); stored++ {
		tab.Await(fmt.Sprintf(`Number(document.getElementById("receipts").textContent) >= %d`, stored))
		file := tab.Download(`document.getElementById("save-receipts").click()`, key[:16]+".receipts")
		s.RunJSON(0, "worker", "receipts", "--receipts-dir", file).JSON(t, &saved)
	}
	if saved.Receipts[0].Kind != "recorded" || saved.Receipts[0].Worker != key || !saved.Receipts[0].Attested {
		t.Errorf("unexpected saved receipts: %+v", saved.Receipts)
	}

	expectEvent := func(condition, fact string, step func()) {
		head := s.Head()
		step()
		s.AwaitEvent(condition, head, []string{fact}, func(e *site.Event) bool { return e.Stream == "worker-"+key })
	}
	expectEvent("the reloaded tab has reconnected", "WorkerConnected", func() { tab.Do(chromedp.Reload()) })
	awaitState(tab, "Ready", "Working")
	if again := keyOf(tab); again != key {
		t.Errorf("the tab has key %s after the reload, want %s", again, key)
	}
	reason := `<img src="x" onerror="document.body.remove()">`
	s.MustRun("worker", "drain", key, "--reason", reason, "--yes")
	awaitState(tab, "Drained")
	if why := browsertest.Say[string](tab, `document.getElementById("state-why").textContent`); !strings.Contains(why, reason) {
		t.Errorf("the page shows the reason as %s, want the literal text", why)
	}
	expectEvent("the reinstated tab has reconnected", "WorkerConnected", func() { s.MustRun("worker", "reinstate", key, "--reason", "enough", "--yes") })
	awaitState(tab, "Ready", "Working")
	second := join(s, browser)
	awaitState(second, "Waiting")
	more := site.SmallTasks(site.Rand(t), 10)
	s.Submit(module, "second", more, nil)
	s.AwaitVerified(more)
	awaitState(second, "Waiting")
	tab.Close()
	awaitState(second, "Ready", "Working")

	// A frozen page disconnects, and reconnects when it is resumed. It stays hidden, so only its
	// work shows that it is running.
	expectEvent("the frozen tab is disconnected", "WorkerDisconnected", func() { setLifecycleState(second, "frozen") })
	expectEvent("the resumed tab has reconnected", "WorkerConnected", func() { setLifecycleState(second, "active") })
	last := site.SmallTasks(site.Rand(t), 10)
	s.Submit(module, "third", last, nil)
	s.AwaitVerified(last)
	expectEvent("the stopped tab is disconnected", "WorkerDisconnected", func() { second.Do(chromedp.Click("#go")) })

	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, append(append(tasks, more...), last...))
	if n := h.Contradicted()[key]; n > 0 {
		t.Errorf("verdicts contradicted the tab %d times", n)
	}
	if n := h.Connected[key]; n < 5 {
		t.Errorf("the tab connected %d times, want at least 5 (opened, reloaded, reinstated, second tab, resumed)", n)
	}
	if h.Counts["ChallengePassed"] == 0 {
		t.Error("no worker passed a benchmark")
	}
	s.CheckLog()
}

// TestTabClosedInMidTask checks that the tasks of a closed tab are reassigned and verified by other
// workers.
func TestTabClosedInMidTask(t *testing.T) {
	soaktest.Only(t)
	browser := browsertest.Start(t)
	s := site.Open(t, site.QuickPolicy())
	module := s.AdmitModule("primes", site.Task{Low: 2, High: 100}.Chunk())
	tab := join(s, browser)
	awaitState(tab, "Ready")
	s.AwaitIdle(1)
	tasks := site.LongTasks(4)
	s.Submit(module, "lasting", tasks, nil)
	s.AwaitEvent("the tab has a task", 0, []string{"TaskAcked"}, func(*site.Event) bool { return true })
	tab.Close()
	s.AwaitEvent("the tab's task is stripped", 0, []string{"AssignmentStripped"}, func(*site.Event) bool { return true })
	s.StartWorkers(2)
	s.AwaitVerified(tasks)
	s.Stop()
	s.CheckOutputs(s.ReadHistory(), tasks)
}

// TestTabRequestsLostReceipts kills the orchestrator while it collects a tab's results for their receipt.
func TestTabRequestsLostReceipts(t *testing.T) {
	soaktest.Only(t)
	browser := browsertest.Start(t)
	s := site.Open(t, site.QuickPolicy())
	module := s.AdmitModule("primes", site.Task{Low: 2, High: 100}.Chunk())
	s.StartWorkers(1)
	tab := join(s, browser)
	awaitState(tab, "Ready")
	s.AwaitIdle(2)
	key := keyOf(tab)
	tasks := site.SmallTasks(site.Rand(t), 10)
	s.Submit(module, "jobs", tasks, nil)
	s.AwaitVerified(tasks)
	s.Server.Kill()
	s.Start()
	for stored, complete := 1, false; !complete; stored++ {
		tab.Await(fmt.Sprintf(`Number(document.getElementById("receipts").textContent) >= %d`, stored))
		file := tab.Download(`document.getElementById("save-receipts").click()`, key[:16]+".receipts")
		complete = s.HasAllReceipts(key, file)
	}
}

// TestTabReconnects simulates a network change while a tab is computing, and then kills the
// orchestrator. The tab must reconnect each time, and must keep its tasks across the network
// change.
func TestTabReconnects(t *testing.T) {
	soaktest.Only(t)
	browser := browsertest.Start(t)
	s := site.Open(t, site.QuickPolicy())
	module := s.AdmitModule("primes", site.Task{Low: 2, High: 100}.Chunk())
	s.StartWorkers(1)
	tab := join(s, browser)
	awaitState(tab, "Ready")
	s.AwaitIdle(2)
	key := keyOf(tab)
	tasks := site.LongTasks(4)
	s.Submit(module, "lasting", tasks, nil)
	s.AwaitEvent("the tab has a task", 0, []string{"AssignmentDispatched"}, func(e *site.Event) bool {
		return hex.EncodeToString(e.Fact.(*eventv1.AssignmentDispatched).Worker) == key
	})
	head := s.Head()
	browsertest.Say[any](tab, `dispatchEvent(new Event("online")); null`)
	s.AwaitEvent("the tab has reconnected", head, []string{"WorkerConnected"}, func(e *site.Event) bool { return e.Stream == "worker-"+key })
	s.Server.Kill()
	s.Start()
	s.AwaitVerified(tasks)
	awaitState(tab, "Ready", "Working")
	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, tasks)
	for _, task := range tasks {
		if all := h.Replicas[task.ID]; all[0] != key && all[1] != key {
			t.Errorf("job %s was computed by %v, which does not include the tab", task.ID, all)
		}
	}
	if n := h.Stripped[eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED]; n > 0 {
		t.Errorf("%d tasks were stripped from workers that had only changed their connection", n)
	}
}
