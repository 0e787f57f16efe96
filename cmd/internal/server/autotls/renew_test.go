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
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mholt/acmez/v3/acme"
)

func TestRetriesRespectLimitsOfAuthority(t *testing.T) {
	limited := &pauseError{delay: requestedDelay("7200", time.Now())}
	for _, c := range []struct {
		err      error
		failures int
		want     time.Duration
	}{
		{err: io.EOF, want: time.Second},
		{err: io.EOF, failures: 1000, want: time.Hour},
		{err: errCounted, want: 15 * time.Minute},
		{err: errCounted, failures: 7, want: day},
		{err: acme.Problem{Type: acme.ProblemTypeRejectedIdentifier}, failures: 1000, want: day},
		{err: limited, want: 2 * time.Hour},
	} {
		var plan schedule
		for range c.failures {
			plan.noteFailure(c.err, time.Now())
		}
		if got := plan.noteFailure(fmt.Errorf("order: %w", c.err), time.Now()); got != c.want {
			t.Errorf("%v after %d failures: the delay is %s, want %s", c.err, c.failures, got, c.want)
		}
	}
}

func TestRenewalTime(t *testing.T) {
	issued := time.Now()
	for _, c := range []struct{ lifetime, advised, want time.Duration }{
		{lifetime: 90 * day, want: 60 * day},
		{lifetime: 6 * day, want: 3 * day},
		{lifetime: 90 * day, advised: 61 * day, want: 61 * day},
		{lifetime: 90 * day, advised: -day, want: 0},
		{lifetime: 40 * day, advised: 50 * day, want: 30 * day},
	} {
		var advised time.Time
		if c.advised != 0 {
			advised = issued.Add(c.advised)
		}
		leaf := &x509.Certificate{NotBefore: issued, NotAfter: issued.Add(c.lifetime)}
		if got := renewalTime(leaf, advised).Sub(issued); got != c.want {
			t.Errorf("%+v: the certificate is due after %s", c, got)
		}
	}
}

// An advisor is an authority without a network. It gives renewal information, and refuses every other request.
type advisor struct {
	revokedAt time.Time // From then on, the suggested window is in the past.
	queries   atomic.Int32
}

func (a *advisor) RoundTrip(req *http.Request) (*http.Response, error) {
	res := httptest.NewRecorder()
	res.Header().Set("Content-Type", "application/json")
	switch {
	case req.URL.Path == "/directory":
		fmt.Fprint(res, `{"newNonce": "/nonce", "newAccount": "/account", "newOrder": "/order", "renewalInfo": "/advice"}`)
	case strings.HasPrefix(req.URL.Path, "/advice/"):
		a.queries.Add(1)
		start := a.revokedAt.Add(20 * day)
		if time.Now().After(a.revokedAt) {
			start = a.revokedAt.Add(-day)
		}
		res.Header().Set("Retry-After", "3600")
		fmt.Fprintf(res, `{"suggestedWindow": {"start": %q, "end": %q}}`, start.Format(time.RFC3339), start.Add(day).Format(time.RFC3339))
	default:
		http.Error(res, "closed for today", http.StatusForbidden)
	}
	return res.Result(), nil
}

func TestRunningServerFollowsAdviceAndReportsFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		authority := &advisor{revokedAt: time.Now().Add(day)}
		s := newServer(t.TempDir())
		s.issuer.directory = "/directory"
		s.issuer.transport = authority
		must(t, s.install(newBundle(t, time.Now())))
		go s.keepRenewed(t.Context())

		time.Sleep(day - time.Minute)
		must(t, s.Warning())
		if n := authority.queries.Load(); n != 24 {
			t.Errorf("the authority was asked %d times in a day, although it wants to be asked hourly", n)
		}
		time.Sleep(2 * time.Hour)
		if err := s.Warning(); err == nil || !strings.Contains(err.Error(), "closed for today") {
			t.Errorf("after the revocation, the warning is %v", err)
		}
		must(t, s.CheckExpiry())
	})
}

func FuzzRequestedDelayIsBounded(f *testing.F) {
	for _, header := range []string{"", "-1", "99999999999999999999", "Fri, 31 Dec 9999 23:59:59 GMT", "Mon, 01 Jan 0001 00:00:00 GMT"} {
		f.Add(header)
	}
	f.Fuzz(func(t *testing.T, header string) {
		if delay := requestedDelay(header, time.Now()); delay < 0 || delay > issuanceInterval {
			t.Errorf("%q asks for %s", header, delay)
		}
	})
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
	_, err = issuer.order(t.Context(), nil)
	if delay := new(schedule).noteFailure(err, time.Now()); requests.Load() != 1 || delay != 10*time.Minute {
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
	if delay := new(schedule).noteFailure(err, time.Now()); 5*delay < 7*24*time.Hour {
		t.Errorf("the next order follows %s after %v", delay, err)
	}
}

func TestCertificateIsStoredWhenDiskRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
