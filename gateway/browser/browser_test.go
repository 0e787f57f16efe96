package browser

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
)

// pageTimeout limits each wait for a page. It is generous because the machine may be busy, and
// passing tests do not wait it out.
const pageTimeout = 4 * time.Minute

// serve starts a server for the page, with the dashboard's style sheets and a record for one known
// worker.
func serve(t *testing.T, known ed25519.PublicKey) *httptest.Server {
	t.Helper()
	var style []byte
	for _, name := range []string{"app.css", "work.css"} {
		data, err := os.ReadFile("../../projections/dashboard/static/" + name)
		if err != nil {
			t.Fatal(err)
		}
		style = append(style, data...)
	}
	p, err := New(Config{Style: style, Mark: []byte("<svg/>"), Record: func(_ context.Context, key []byte) (Record, error) {
		if !known.Equal(ed25519.PublicKey(key)) {
			return Record{}, ErrUnknown
		}
		return Record{Agreed: 7, Refused: 1}, nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	s := httptest.NewServer(p)
	t.Cleanup(s.Close)
	return s
}

// get requests a URL with gzip enabled, as a browser does, and returns the response and its
// undecoded body.
func get(t *testing.T, url string) (*http.Response, []byte) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Accept-Encoding", "gzip")
	r.Header.Set("Cookie", "shardy_theme=dark")
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res, body
}

// maxPageBytes limits the compressed size of the page and its resources.
const maxPageBytes = 100 << 10

func TestPageIsSmallAndStrict(t *testing.T) {
	s := serve(t, nil)
	plain, err := http.Get(s.URL + Path) // the default transport decompresses the body
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Body.Close()
	html, err := io.ReadAll(plain.Body)
	if err != nil {
		t.Fatal(err)
	}
	res, body := get(t, s.URL+Path)
	if policy := res.Header.Get("Content-Security-Policy"); policy != pagePolicy || strings.Contains(policy, "unsafe-inline") || strings.Contains(policy, "http") {
		t.Errorf("the page's policy is %q", policy)
	}
	total := len(body)
	links := regexp.MustCompile(`(?:href|src|data-thread)="([^"]+)"`).FindAllStringSubmatch(string(html), -1)
	seen := []string{}
	for _, l := range links {
		if l[1] == "/" || slices.Contains(seen, l[1]) {
			continue
		}
		seen = append(seen, l[1])
		res, body := get(t, s.URL+l[1])
		if res.StatusCode != http.StatusOK || !strings.Contains(res.Header.Get("Cache-Control"), "immutable") || !strings.HasPrefix(l[1], Path+"/") {
			t.Errorf("%s: %d %v", l[1], res.StatusCode, res.Header)
		}
		if thread := strings.Contains(l[1], "thread"); thread && strings.Contains(res.Header.Get("Content-Security-Policy"), "connect-src") {
			t.Error("the policy for Web Workers allows network connections")
		}
		total += len(body)
	}
	if len(seen) != 5 {
		t.Errorf("the page refers to %q, want five files", seen)
	}
	if total > maxPageBytes {
		t.Errorf("the page has %d bytes, want at most %d", total, maxPageBytes)
	}
	t.Logf("%d bytes, compressed", total)
	if res, _ := get(t, s.URL+Path+"/page.js"); res.StatusCode != http.StatusNotFound {
		t.Errorf("a file name without its hash returned status %d, want 404", res.StatusCode)
	}
}

func TestRecord(t *testing.T) {
	worker, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	_, other, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	s := serve(t, worker)
	ask := func(public any, at time.Time, by ed25519.PrivateKey) (int, string) {
		res, body := get(t, fmt.Sprintf("%s%s?key=%x&at=%d&signature=%x", s.URL, RecordPath, public, at.Unix(), ed25519.Sign(by, RecordText(at.Unix()))))
		return res.StatusCode, strings.TrimSpace(string(body))
	}
	now := time.Now()
	if code, body := ask(worker, now, key); code != http.StatusOK || body != `{"agreed":7,"contradicted":0,"refused":1,"lost":0}` {
		t.Errorf("the worker's own request returned %d %s", code, body)
	}
	for name, c := range map[string]struct {
		public any
		at     time.Time
		by     ed25519.PrivateKey
		want   int
	}{
		"signed by another key":       {worker, now, other, http.StatusForbidden},
		"an old signature":            {worker, now.Add(-25 * time.Hour), key, http.StatusForbidden},
		"a signature from the future": {worker, now.Add(25 * time.Hour), key, http.StatusForbidden},
		"an unknown worker":           {other.Public(), now, other, http.StatusNotFound},
		"a malformed key":             {worker[:31], now, key, http.StatusBadRequest},
	} {
		if code, body := ask(c.public, c.at, c.by); code != c.want {
			t.Errorf("%s: %d %s, want %d", name, code, body, c.want)
		}
	}
}

func TestConfig(t *testing.T) {
	if _, err := New(Config{}); !errors.Is(err, ErrConfig) {
		t.Errorf("empty configuration: got %v, want ErrConfig", err)
	}
}

// Without TLS, the page explains that it cannot work and names the addresses at which it can.
func TestWithoutTLS(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := serve(t, nil)
	port := s.URL[strings.LastIndex(s.URL, ":"):]
	tab := browsertest.Open(t, browsertest.Start(t, chromedp.Flag("host-resolver-rules", "MAP shardy.test 127.0.0.1")), "http://shardy.test"+port+Path, pageTimeout)
	tab.Await(`document.getElementById("state-name").textContent === "Unsupported"`)
	why := browsertest.Say[string](tab, `document.getElementById("state-why").textContent`)
	if !strings.Contains(why, "https://shardy.test"+port+Path) || !strings.Contains(why, "http://127.0.0.1"+port+Path) {
		t.Errorf("the explanation lacks an address: %s", why)
	}
	if !browsertest.Say[bool](tab, `document.getElementById("go").disabled`) {
		t.Error("the Start button is enabled")
	}
}

func TestTrailingSlashLeadsToThePage(t *testing.T) {
	res, _ := get(t, serve(t, nil).URL+Path+"/?a=b")
	if got := res.Request.URL.RequestURI(); res.StatusCode != http.StatusOK || got != Path+"?a=b" {
		t.Errorf("got status %d at %s", res.StatusCode, got)
	}
}
