package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
)

// fakeConditions lets the test set the battery and data-saving state, and counts WebSocket
// connections.
const fakeConditions = `
const battery = Object.assign(new EventTarget(), { charging: false });
globalThis.plug = (charging) => { battery.charging = charging; battery.dispatchEvent(new Event("chargingchange")); };
navigator.getBattery = async () => battery;
globalThis.saving = false;
Object.defineProperty(navigator.connection, "saveData", { get: () => saving });
globalThis.connections = 0;
globalThis.WebSocket = class extends WebSocket { constructor(...how) { super(...how); connections++; } };
`

// The worker pauses on battery power and in data-saving mode, unless the user allows it to run.
func TestPausesOnBatteryAndDataSaving(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	tab := browsertest.Open(t, browsertest.Start(t), serve(t, nil).URL+Path, pageTimeout)
	if _, err := chromedp.Call(tab.Context, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: fakeConditions}); err != nil {
		t.Fatal(err)
	}
	tab.Do(chromedp.Reload())
	tab.Await(`document.getElementById("go").disabled === false`)
	paused := func(why string) {
		t.Helper()
		tab.Await(fmt.Sprintf(`document.getElementById("state-name").textContent === "Paused" && document.getElementById("state-why").textContent.includes(%q)`, why))
	}
	works := `["Connecting", "Disconnected", "Offline"].includes(document.getElementById("state-name").textContent) && connections > 0`
	tab.Do(chromedp.Click("#go"))
	paused("battery")
	if n := browsertest.Say[int](tab, `connections`); n != 0 {
		t.Errorf("on battery the page connected %d times", n)
	}
	browsertest.Say[any](tab, `plug(true); null`)
	tab.Await(works)
	browsertest.Say[any](tab, `saving = true; navigator.connection.dispatchEvent(new Event("change")); null`)
	paused("data-saving")
	tab.Do(chromedp.Click("#data"))
	tab.Await(works)
	browsertest.Say[any](tab, `plug(false); null`)
	paused("battery")
	tab.Do(chromedp.Click("#battery"))
	tab.Await(works)
	tab.Do(chromedp.Click("#go"))
	tab.Await(`document.getElementById("state-name").textContent === "Off"`)
}

func TestWarnsIfTheBrowserHidesItsConditions(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	tab := browsertest.Open(t, browsertest.Start(t), serve(t, nil).URL+Path, pageTimeout)
	const visible = `["battery", "data", "battery-unknown", "data-unknown"]
		.filter((id) => document.getElementById(id)?.checkVisibility()).join()`
	tab.Await(visible + ` === "battery,data"`)
	hide := page.AddScriptToEvaluateOnNewDocumentParams{
		Source: `delete Navigator.prototype.getBattery; delete Navigator.prototype.connection;`,
	}
	if _, err := chromedp.Call(tab.Context, page.AddScriptToEvaluateOnNewDocument, hide); err != nil {
		t.Fatal(err)
	}
	tab.Do(chromedp.Reload())
	tab.Await(visible + ` === "battery-unknown,data-unknown"`)
}
