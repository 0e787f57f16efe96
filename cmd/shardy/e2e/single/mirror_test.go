package single

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestNginxMirror runs docs/deploy/mirror.conf. The orchestrator has no tokens, so only the rules of the
// route /mirror/ protect other content.
func TestNginxMirror(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.NeedExtra(t, soaktest.Programs("nginx"))
	addr := site.FreeAddress(t)
	base := "https://" + addr
	origin := site.NewProxy(t)
	s := site.Open(t, site.QuickPolicy(), "--mirror", base+"/")
	origin.ForwardTo(s.Addr)
	source := httptest.NewTLSServer(nil) // It provides a certificate, and a client that trusts it.
	t.Cleanup(source.Close)
	t.Setenv("SSL_CERT_FILE", startNginx(s, "mirror.conf", addr, source.TLS.Certificates[0], "https://shardy.example", origin.URL, "/var/cache/", ""))
	s.Poll("nginx answers", func() bool {
		res, err := source.Client().Get(base)
		return err == nil && res.Body.Close() == nil
	})
	s.AwaitAdmitted(s.StartWorker("a", origin.URL, "--cache-dir=none"), s.StartWorker("b", origin.URL, "--cache-dir=none"))

	data := site.SharedText("open")
	job := s.RunShared("", data)
	fills := origin.Downloads("mirror", data)
	if direct := len(origin.Downloads("blob", data)); len(fills) != 1 || direct > 0 || fills[0].Header.Get("Content-Encoding") != "gzip" {
		t.Fatalf("want one compressed download by the mirror; got %v, and %d by workers", fills, direct)
	}
	valid := fills[0].Request.URL
	checkResumption(s, source.Client(), base+valid.RequestURI(), data)

	for _, path := range []string{
		valid.Path,
		runInPool(s, origin),
		fmt.Sprintf("/mirror/%x?%s", job.Spec.Input.Sha256, valid.RawQuery),
		fmt.Sprintf("/mirror/%x?%s", job.Verdict.Output.Sha256, valid.RawQuery),
		fmt.Sprintf("/blob/%x", job.Spec.Input.Sha256),
	} {
		if status, _ := (&proxied{Site: s, url: base}).get(source.Client(), path); status != http.StatusForbidden && status != http.StatusNotFound {
			t.Errorf("GET %s: status %d", path, status)
		}
	}
}

func checkResumption(s *site.Site, client *http.Client, address string, data []byte) {
	req, err := http.NewRequestWithContext(s.Context(), http.MethodGet, address, nil)
	s.Must(err)
	req.Header = http.Header{"Range": {"bytes=1000-"}, "Accept-Encoding": {"gzip"}}
	res, err := client.Do(req)
	s.Must(err)
	defer res.Body.Close()
	rest, err := io.ReadAll(res.Body)
	if err != nil || !bytes.Equal(rest, data[1000:]) || res.Header.Get("Access-Control-Allow-Origin") != "*" {
		s.Errorf("a resumed download has %d bytes and the header %v: %v", len(rest), res.Header, err)
	}
}

// runInPool runs a job in a pool, and returns the path at which a mirror would have its shared data, with a
// member's ticket.
func runInPool(s *site.Site, origin *site.Proxy) string {
	s.MustRun("pool", "create", "office")
	for _, name := range []string{"ann", "bob"} {
		s.AwaitAdmitted(s.StartWorker(name, origin.URL, "--cache-dir=none", "--invitation", s.Invite("office")))
	}
	data := site.SharedText("confidential")
	job := s.RunShared("office", data)
	direct := origin.Downloads("blob", data)
	if len(direct) == 0 || direct[0].Header.Get("Cache-Control") != "private, no-store" || len(origin.Downloads("mirror", data)) > 0 {
		s.Fatalf("the pool's data can be cached: %v", direct)
	}
	if r := s.Shardy("job", "mirror", job.Id, "--dir", s.TempDir()); r.Code == 0 || !strings.Contains(r.ErrOut, "belongs to pool office") {
		s.Errorf("job mirror: exit %d: %s", r.Code, r.ErrOut)
	}
	return strings.Replace(direct[0].Request.URL.RequestURI(), "blob", "mirror", 1)
}

// Workers use the orchestrator until the operator has filled the mirror.
func TestStaticMirror(t *testing.T) {
	soaktest.SkipShort(t)
	dir := t.TempDir()
	bucket := httptest.NewServer(http.FileServer(http.Dir(dir)))
	t.Cleanup(bucket.Close)
	origin := site.NewProxy(t)
	s := site.Open(t, site.QuickPolicy(), "--mirror", bucket.URL)
	origin.ForwardTo(s.Addr)
	first := s.StartWorker("a", origin.URL, "--cache-dir=none")
	s.AwaitAdmitted(first, s.StartWorker("b", origin.URL, "--cache-dir=none"))
	data := site.SharedText("static")
	s.MustRun("job", "mirror", s.RunShared("", data).Id, "--dir", dir)
	before := len(origin.Downloads("blob", data))
	first.Kill()
	s.AwaitAdmitted(s.StartWorker("c", origin.URL, "--cache-dir=none"))
	s.RunShared("", data)
	if after := len(origin.Downloads("blob", data)); before == 0 || after != before {
		t.Errorf("the orchestrator had %d downloads before the mirror was filled, and %d in the end", before, after)
	}
}
