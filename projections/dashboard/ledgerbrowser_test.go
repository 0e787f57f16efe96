package dashboard

import (
	"fmt"
	"os"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// Every ledger and mesh page fits each viewport and reports no problems.
func TestLedgerInABrowser(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	b := startBrowser(t)
	s, m, all := newLedgerFixture(t, nil)
	tab := openTab(t, b, s.server.URL)
	sizes := []viewport{viewports[0], {720, 1000, "light"}, viewports[3]}
	if os.Getenv("SHARDY_SCREENSHOTS") != "" {
		sizes = viewports
	}
	for i, l := range sizes {
		tab.emulate(l)
		for j, pg := range ledgerScreenshotPages(m, all) {
			if skipCombination(j, i, len(sizes)) {
				continue
			}
			name := fmt.Sprintf("%s-%d-%s", pg[0], l.width, l.scheme)
			tab.do(chromedp.Navigate(s.server.URL + pg[1]))
			tab.await(`document.readyState === "complete"`)
			tab.checkLayout(name)
			tab.screenshot(name)
		}
	}
}

// An open ledger page shows new blocks without a reload, except while it is paused.
func TestBlocksAppearLiveInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	s, m, all := newLedgerFixture(t, nil)
	tab := openTab(t, b, s.server.URL)
	tab.emulate(viewports[2])
	tab.do(chromedp.Navigate(s.server.URL + "/ledger"))
	tab.await(`document.querySelector("[data-live-text]").textContent === "Live"`)
	m.absent = 0
	for i := range 5 {
		var txs []ledger.Checked
		for j := range 3 + 5*i%7 {
			txs = append(txs, m.tx(m.keys[0], transferAction(public(s.sim.workers[j%8]), 10_000)))
		}
		m.addBlock(txs...)
	}
	tab.await(fmt.Sprintf(`document.querySelector(".verdict a").innerText === "block %d"`, m.Height()))
	tab.await(`document.querySelectorAll("#validators .badge.verified").length === 4`)
	tab.screenshot("readme-ledger")
	tab.do(chromedp.Click(chromedp.CSS("[data-live-toggle]")))
	waitUntil(t, "the stream has ended", func() bool { streams, _ := s.dash.live.count(); return streams == 0 })
	m.mustCommit(all.client, transferAction(public(m.keys[0]), 1))
	tab.do(chromedp.Click(chromedp.CSS("[data-live-toggle]")))
	tab.await(fmt.Sprintf(`document.querySelector(".verdict a").innerText === "block %d"`, m.Height()))
	tab.checkNoProblems("the ledger's page")

	tab.do(chromedp.Navigate(s.server.URL + linkAccount(public(all.client))))
	tab.await(`document.querySelector("[data-live-text]").textContent === "Live"`)
	before := evaluate[int](tab, `document.querySelectorAll("tbody tr").length`)
	tab.do(chromedp.Click(chromedp.CSS("#siblings summary")))
	m.mustCommit(all.client, transferAction(public(m.keys[0]), 2))
	tab.await(fmt.Sprintf(`document.querySelectorAll("tbody tr").length === %d`, before+1))
	if !evaluate[bool](tab, `document.querySelector("#siblings").open`) {
		t.Error("the list of siblings was closed by an update")
	}
	tab.checkNoProblems("the account's page")
}
