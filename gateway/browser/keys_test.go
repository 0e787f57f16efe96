package browser

import (
	"crypto/ed25519"
	"encoding/hex"
	"os"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
)

// The native worker can read a key file that the page saves, and the page can load the native
// worker's key file.
func TestKeyFiles(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	tab := browsertest.Open(t, browsertest.Start(t), serve(t, nil).URL+Path, pageTimeout)
	is := func(key string) string { return `document.getElementById("key").textContent === "` + key + `"` }
	nameOf := func(file string) string {
		key, err := agent.LoadKey(file)
		if err != nil {
			t.Fatal(err)
		}
		return hex.EncodeToString(key.Public().(ed25519.PublicKey))
	}
	tab.Await(`document.getElementById("key").textContent.length === 64`)
	saved := tab.Download(`document.getElementById("new-key").click()`, "shardy-worker.key")
	if err := os.Chmod(saved, 0o600); err != nil {
		t.Fatal(err)
	}
	tab.Await(is(nameOf(saved)))

	bad := filepath.Join(t.TempDir(), "bad")
	if err := os.WriteFile(bad, []byte("no key"), 0o600); err != nil {
		t.Fatal(err)
	}
	choose := func(file string) {
		tab.Do(chromedp.SetUploadFiles("#key-file", []string{file}, chromedp.NodeReady))
	}
	choose(bad)
	tab.Await(`document.getElementById("key-error").textContent.includes("not a key file")`)
	native := filepath.Join(t.TempDir(), "native.key")
	name := nameOf(native) // creates the file
	choose(native)
	tab.Await(is(name))
	tab.Do(chromedp.Reload())
	tab.Await(is(name))
}
