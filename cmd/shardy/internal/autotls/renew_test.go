package autotls

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"testing"
	"time"

	"golang.org/x/crypto/acme"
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
