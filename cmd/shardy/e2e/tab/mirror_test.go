package tab

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
)

// The first mirror has wrong content, and the second works. Both have another origin than the page.
func TestTabDownloadsFromAMirror(t *testing.T) {
	soaktest.SkipShort(t)
	browser := browsertest.Start(t)
	wrong := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Referer() != "" || len(r.Cookies()) > 0 {
			t.Errorf("the mirror received %v", r.Header)
		}
		w.Header().Set("Access-Control-Allow-Origin", "*")
		fmt.Fprint(w, "wrong")
	}))
	t.Cleanup(wrong.Close)
	cdn := site.NewProxy(t)
	s := site.Open(t, site.QuickPolicy(), "--mirror", wrong.URL, "--mirror", cdn.URL)
	cdn.ForwardTo(s.Addr)
	s.StartWorkers(1)
	tab := join(s, browser)
	awaitState(tab, "Ready", "Working")
	browsertest.Say[string](tab, `document.cookie = "login=secret"`)
	data := site.SharedText("tab")
	s.RunShared("", data)
	const script = `performance.getEntriesByType("resource").map((e) => e.name).filter((name) => name.includes("%x")).join()`
	urls := browsertest.Say[string](tab, fmt.Sprintf(script, sha256.Sum256(data)))
	if !strings.Contains(urls, cdn.URL) || strings.Contains(urls, "/blob/") {
		t.Errorf("the tab requested %q, want the data to come from %s", urls, cdn.URL)
	}
}
