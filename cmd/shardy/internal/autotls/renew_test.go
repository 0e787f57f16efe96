package autotls

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/acme"

	"github.com/shardy-network/orchestrator/events/bubbletest"
)

func TestRetriesRespectLimitsOfAuthority(t *testing.T) {
	limited := &acme.Error{ProblemType: "urn:ietf:params:acme:error:rateLimited", Header: http.Header{"Retry-After": {"7200"}}}
	for _, c := range []struct {
		err      error
		failures int
		want     time.Duration
	}{
		{err: io.EOF, want: time.Second},
		{err: io.EOF, failures: 1000, want: time.Hour},
		{err: errCounted, want: 15 * time.Minute},
		{err: limited, want: 2 * time.Hour},
	} {
		if got := retryDelay(fmt.Errorf("order: %w", c.err), c.failures); got != c.want {
			t.Errorf("%v after %d failures: the delay is %s, want %s", c.err, c.failures, got, c.want)
		}
	}
}

func TestOverloadedAuthorityGetsItsPause(t *testing.T) {
	var requests atomic.Int32
	authority := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.Header().Set("Retry-After", "600")
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer authority.Close()
	issuer, err := newIssuer(Config{Name: "a.example", Directory: authority.URL}, bytes.Repeat([]byte{1}, 32))
	must(t, err)
	_, err = issuer.order(t.Context())
	if delay := retryDelay(err, 0); requests.Load() != 1 || delay != 10*time.Minute {
		t.Errorf("%d requests and a pause of %s after %v, want 1 and 10m", requests.Load(), delay, err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newServer(dir string) *Server {
	return &Server{issuer: &issuer{name: "a.example"}, file: filepath.Join(dir, "a.pem"), logger: slog.New(slog.DiscardHandler)}
}

// newBundle returns a key and a certificate that is valid for 45 days.
func newBundle(t *testing.T, issued time.Time) []byte {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)
	template := &x509.Certificate{DNSNames: []string{"a.example"}, NotBefore: issued, NotAfter: issued.AddDate(0, 0, 45)}
	leaf, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	bundle := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
	return append(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leaf})...)
}

func TestWrongClockDoesNotExhaustWeeklyLimit(t *testing.T) {
	err := newServer(t.TempDir()).install(newBundle(t, time.Now().AddDate(-1, 0, 0)))
	if delay := retryDelay(err, 0); 5*delay < 7*24*time.Hour {
		t.Errorf("the next order follows %s after %v", delay, err)
	}
}

func TestCertificateIsStoredWhenDiskRecovers(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "missing")
		s := newServer(dir)
		must(t, s.install(newBundle(t, time.Now())))
		must(t, os.Mkdir(dir, 0o700))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		s.keepRenewed(ctx)

		restarted := newServer(dir)
		restarted.load()
		if c := restarted.Certificate(); c == nil || !c.Leaf.Equal(s.Certificate().Leaf) {
			t.Error("the restart has lost the certificate")
		}
	})
}

func TestRequestWithTokenIsNotRedirected(t *testing.T) {
	s := newServer(t.TempDir())
	must(t, s.install(newBundle(t, time.Now())))
	for header, want := range map[string]int{"": http.StatusPermanentRedirect, "Bearer a": http.StatusBadRequest} {
		req := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil)
		req.Header.Set("Authorization", header)
		res := httptest.NewRecorder()
		s.servePlain(res, req)
		if res.Code != want {
			t.Errorf("Authorization %q: status %d, want %d", header, res.Code, want)
		}
	}
}

func FuzzAcceptedNameIsHostName(f *testing.F) {
	for _, name := range []string{"a.example", "https://a.example", "a.example:443", "a.example/b", "192.0.2.10", "a.example\n"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if CheckName(name) != nil {
			return
		}
		ip, _ := netip.ParseAddr(name)
		if u, err := url.Parse("https://" + name); err != nil || u.Hostname() != name || ip.IsValid() {
			t.Errorf("%q is accepted", name)
		}
	})
}
