package browser

import (
	"strings"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
)

// uncloneableKeys imitates Firefox 129 to 135, which create Ed25519 keys but cannot clone them.
const uncloneableKeys = `globalThis.structuredClone = () => { throw new DOMException("not usable", "InvalidStateError"); };`

func TestBrowserThatCannotStoreKeysIsToldTheMinimum(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	tab := browsertest.Open(t, browsertest.Start(t), serve(t, nil).URL+Path, pageTimeout)
	tab.Await(`document.getElementById("go").disabled === false`)
	if _, err := chromedp.Call(tab.Context, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: uncloneableKeys}); err != nil {
		t.Fatal(err)
	}
	tab.Do(chromedp.Reload())
	tab.Await(`document.getElementById("state-name").textContent === "Unsupported"`)
	if why := browsertest.Say[string](tab, `document.getElementById("state-why").textContent`); !strings.Contains(why, "Firefox 136") {
		t.Errorf("the explanation lacks the minimum version: %s", why)
	}
}
