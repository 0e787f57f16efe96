package tab

import (
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
	"github.com/shardy-network/orchestrator/gateway/ownrecord"
)

func saveName(tab *browsertest.Tab, name, wantStatus string) {
	tab.Helper()
	browsertest.Say[string](tab, fmt.Sprintf(`document.getElementById("display-name").value = %q`, name))
	tab.Do(chromedp.Click("#save-name"))
	tab.Await(fmt.Sprintf(`document.getElementById("name-status").textContent.includes(%q)`, wantStatus))
}

// TestLeaderboard follows the work of a tab and a native worker through its reuse under another title, a hidden name,
// its deletion, a restart, the withdrawal of a name and a ban.
func TestLeaderboard(t *testing.T) {
	soaktest.SkipShort(t)
	browser := browsertest.Start(t)
	s := site.Open(t, site.QuickPolicy(), "--operator-name", "<b>Lab</b>")
	native := s.StartWorkers(1, "--display-name", "Ada")[0]
	tab := join(s, browser)
	tab.Await(`document.getElementById("operator").textContent.includes("<b>Lab</b>")`)
	awaitState(tab, "Ready")
	saveName(tab, "a\u202eb", "invisible")
	saveName(tab, "علی\u200cرضا", "saved")
	s.AwaitListed("علی", "worker", "list") // The tab reconnects to send a name.
	awaitState(tab, "Ready")
	saveName(tab, "<i>Tab", "saved")

	run := s.NewMarkedRun(site.Rand(t), "--title", "First")
	s.RunMarked(run)
	s.MustRun(append(run.Args(), "--title", "Second")...)
	s.AwaitLeaderboard(s.Addr, 6, "<i>Tab", "Ada")
	var record ownrecord.Record
	keyFile := filepath.Join(s.LogDir, native.Name+".key")
	site.Command(t, nil, "worker", "record", "--server", s.URL(), "--key-file", keyFile, "--json").JSON(t, &record)
	if c := record.Contribution; c == nil || c.Results != 3 || c.Name != "Ada" || c.Rank == 0 {
		t.Fatalf("the worker's record is %+v with %+v", record, c)
	}

	s.MustRun("worker", "hide-name", record.Contribution.Tag)
	s.AwaitLeaderboard(s.Addr, 6, "<i>Tab")
	if list := s.MustRun("worker", "list").Out; !strings.Contains(list, `"Ada" (hidden)`) || !strings.Contains(list, "shardy/") {
		t.Errorf("the list lacks a name or a version:\n%s", list)
	}
	res, err := http.PostForm(s.URL()+"/workers/"+native.Key+"/show-name", url.Values{"reason": {"test"}})
	s.Must(err)
	s.Must(res.Body.Close())

	tab.Do(chromedp.Click("#go"))
	awaitState(tab, "Off")
	s.MustRun("pipeline", "delete", run.ID, "--yes")
	s.Stop()
	s.Start()
	tab.Do(chromedp.Click("#withdraw-name"))
	tab.Await(`document.getElementById("name-status").textContent === "The name is withdrawn."`)
	s.AwaitLeaderboard(s.Addr, 6, "Ada")
	s.MustRun("worker", "ban", native.Key, "--reason", "test", "--yes")
	s.AwaitLeaderboard(s.Addr, 3)
}
