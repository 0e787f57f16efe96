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

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// join opens the page and presses the button.
func join(s *site.Site, browser context.Context) *browsertest.Tab {
	s.Helper()
	tab := browsertest.Open(s.T, browser, s.URL()+"/join", site.Timeout(30*time.Second))
	tab.Await(`document.getElementById("go").disabled === false`)
	tab.Do(chromedp.Click("#go"))
	return tab
}

// state waits until the page says that the worker is in one of these states.
func awaitState(tab *browsertest.Tab, names ...string) {
	tab.Helper()
	tab.Await(fmt.Sprintf(`%q.split("|").includes(document.getElementById("state-name").textContent)`, strings.Join(names, "|")))
}

func keyOf(tab *browsertest.Tab) string {
	tab.Helper()
	return browsertest.Say[string](tab, `document.getElementById("key").textContent`)
}

// live freezes a page or wakes it.
func setLifecycleState(tab *browsertest.Tab, state page.SetWebLifecycleStateState) {
	tab.Helper()
	if _, err := chromedp.Call(tab.Context, page.SetWebLifecycleState, page.SetWebLifecycleStateParams{State: state}); err != nil {
		tab.Fatal(err)
	}
}

// TestTabWorks verifies jobs by a tab and a native worker together, also after the tab was reloaded, and while a second tab
// waits for its turn.
func TestTabLifecycle(t *testing.T) {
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
	tab.Await(`Number(document.getElementById("receipts").textContent) >= 1`)
	file := tab.Download(`document.getElementById("save-receipts").click()`, key[:16]+".receipts")
	var saved struct {
		Receipts []struct {
			Kind, Worker string
			Attested     bool
		}
	}
	s.RunJSON(0, "worker", "receipts", "--receipts-dir", file).JSON(t, &saved)
	if len(saved.Receipts) < 40 || saved.Receipts[0].Kind != "recorded" || saved.Receipts[0].Worker != key || !saved.Receipts[0].Attested {
		t.Errorf("the saved receipts are %+v", saved.Receipts)
	}

	expectEvent := func(what, fact string, step func()) {
		head := s.Head()
		step()
		s.AwaitEvent(what, head, []string{fact}, func(e *site.Event) bool { return e.Stream == "worker-"+key })
	}
	expectEvent("the reloaded tab is back", "WorkerConnected", func() { tab.Do(chromedp.Reload()) })
	awaitState(tab, "Ready", "Working")
	if again := keyOf(tab); again != key {
		t.Errorf("after the reload the tab is worker %s, before it was %s", again, key)
	}
	reason := `<img src="x" onerror="document.body.remove()">`
	s.MustRun("worker", "drain", key, "--reason", reason, "--yes")
	awaitState(tab, "Drained")
	if why := browsertest.Say[string](tab, `document.getElementById("state-why").textContent`); !strings.Contains(why, reason) {
		t.Errorf("the reason is shown as %s", why)
	}
	expectEvent("the reinstated tab is back", "WorkerConnected", func() { s.MustRun("worker", "reinstate", key, "--reason", "enough", "--yes") })
	awaitState(tab, "Ready", "Working")
	second := join(s, browser)
	awaitState(second, "Waiting")
	more := site.SmallTasks(site.Rand(t), 10)
	s.Submit(module, "second", more, nil)
	s.AwaitVerified(more)
	awaitState(second, "Waiting")
	tab.Close()
	awaitState(second, "Ready", "Working")

	// A frozen page says goodbye, and comes back when it is woken: hidden, and shown by its work only.
	expectEvent("the frozen tab is gone", "WorkerDisconnected", func() { setLifecycleState(second, "frozen") })
	expectEvent("the woken tab is back", "WorkerConnected", func() { setLifecycleState(second, "active") })
	last := site.SmallTasks(site.Rand(t), 10)
	s.Submit(module, "third", last, nil)
	s.AwaitVerified(last)
	expectEvent("the stopped tab is gone", "WorkerDisconnected", func() { second.Do(chromedp.Click("#go")) })

	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, append(append(tasks, more...), last...))
	if n := h.Contradicted()[key]; n > 0 {
		t.Errorf("verdicts contradicted the tab %d times", n)
	}
	if n := h.Connected[key]; n < 5 {
		t.Errorf("the tab connected %d times, want at least 5: opened, reloaded, reinstated, the second one after it, and woken", n)
	}
	if h.Counts["ChallengePassed"] == 0 {
		t.Error("nobody was tested")
	}
	s.CheckLog()
}

// TestTabClosedInMidTask: what it had goes elsewhere at once, and is verified there.
func TestTabClosedInMidTask(t *testing.T) {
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
	s.AwaitEvent("it is taken from it", 0, []string{"AssignmentStripped"}, func(*site.Event) bool { return true })
	s.StartWorkers(2)
	s.AwaitVerified(tasks)
	s.Stop()
	s.CheckOutputs(s.ReadHistory(), tasks)
}

// TestTabOutlivesTheOrchestrator has a tab that computes come to another network, and kills the orchestrator. The tab connects
// again each time. To the other network its tasks come along.
func TestTabReconnects(t *testing.T) {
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
	s.AwaitEvent("the tab has another connection", head, []string{"WorkerConnected"}, func(e *site.Event) bool { return e.Stream == "worker-"+key })
	s.Server.Kill()
	s.Start()
	s.AwaitVerified(tasks)
	awaitState(tab, "Ready", "Working")
	s.Stop()
	h := s.ReadHistory()
	s.CheckOutputs(h, tasks)
	for _, task := range tasks {
		if all := h.Replicas[task.ID]; all[0] != key && all[1] != key {
			t.Errorf("job %s was computed by %v, and not by the tab", task.ID, all)
		}
	}
	if n := h.Stripped[eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED]; n > 0 {
		t.Errorf("%d tasks were taken from workers that had only come by another way", n)
	}
}
