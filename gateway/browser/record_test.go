package browser

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"testing"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
)

const recordScript = `
import { fetchRecord } from "./record";
globalThis.agreedResults = async (name, secret) => {
  const key = await crypto.subtle.importKey("pkcs8", Uint8Array.from(atob(secret), (c) => c.charCodeAt(0)), "Ed25519", false, ["sign"]);
  const record = await fetchRecord({ name, sign: async (text) => new Uint8Array(await crypto.subtle.sign("Ed25519", key, text)) });
  return record.agreed;
};
`

func TestTabDecryptsItsRecord(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	worker, key, _ := ed25519.GenerateKey(nil)
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	source := &api.StdinOptions{Contents: recordScript, ResolveDir: "src", Loader: api.LoaderTS}
	tab := browsertest.Open(t, browsertest.Start(t), serve(t, worker).URL+Path, pageTimeout)
	browsertest.Say[any](tab, string(bundle(t, api.BuildOptions{Stdin: source, Format: api.FormatIIFE}))+";null")
	call := fmt.Sprintf(`agreedResults("%x", %q)`, worker, base64.StdEncoding.EncodeToString(secret))
	if got := browsertest.Say[int](tab, call); got != 7 {
		t.Errorf("the record has %d agreed results, want 7", got)
	}
}
