package mirror

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"
)

func TestCheck(t *testing.T) {
	for text, valid := range map[string]bool{
		"https://cdn.example": true, "https://cdn.example:8443/a/b.c": true, "http://10.0.0.1:80": true, "http://localhost:1": true,
		"": false, "cdn.example": false, "http://cdn.example": false, "http://203.0.113.1": false, "https://a:b@cdn.example": false,
		"https://cdn.example/a?": false, "https://cdn.example/a#": false, "https://cdn.example/..": false, "https://cdn.example/;script-src": false,
	} {
		if err := Check([]string{text}); (err == nil) != valid {
			t.Errorf("%q: %v", text, err)
		}
	}
	if Check(slices.Repeat([]string{"https://cdn.example"}, Max+1)) == nil {
		t.Error("too many mirrors are accepted")
	}
}

func TestIsPublic(t *testing.T) {
	for want, list := range map[bool]string{
		true:  "203.0.113.1 2001:db8::1 ::ffff:203.0.113.1",
		false: "0.0.0.0 127.0.0.2 10.0.0.1 172.16.0.1 192.168.0.1 169.254.0.1 100.64.0.1 224.0.0.1 :: ::1 fe80::1%a fd00::1 ::ffff:10.0.0.1 64:ff9b::a00:1 2002:a00:1::",
	} {
		for text := range strings.FieldsSeq(list) {
			if isPublic(netip.MustParseAddr(text)) != want {
				t.Errorf("%s: want %t", text, want)
			}
		}
	}
}

func TestGuardKeepsRequestsFromPrivateAddresses(t *testing.T) {
	private := httptest.NewServer(http.NotFoundHandler())
	defer private.Close()
	redirecting := httptest.NewServer(http.RedirectHandler(private.URL, http.StatusFound))
	defer redirecting.Close()
	secure := strings.Replace(private.URL, "http", "https", 1)
	stranger := NewGuard(GuardConfig{Server: "https://shardy.example"})
	proxied := NewGuard(GuardConfig{Server: "https://shardy.example"})
	proxied.open.Proxy = func(*http.Request) (*url.URL, error) { return url.Parse(redirecting.URL) }
	for name, c := range map[string]struct {
		transport http.RoundTripper
		url       string
		want      error
	}{
		"http":                 {transport: stranger, url: private.URL, want: ErrPrivate},
		"https":                {transport: stranger, url: secure, want: ErrPrivate},
		"a name":               {transport: stranger, url: strings.Replace(secure, "127.0.0.1", "localhost", 1), want: ErrPrivate},
		"a proxy":              {transport: proxied, url: secure, want: ErrPrivate},
		"a redirect":           {transport: stranger.Redirects(redirecting.Client().Transport), url: redirecting.URL, want: ErrPrivate},
		"allowed":              {transport: NewGuard(GuardConfig{AllowPrivate: true}), url: private.URL},
		"the server's address": {transport: NewGuard(GuardConfig{Server: redirecting.URL}), url: private.URL},
	} {
		res, err := (&http.Client{Transport: c.transport}).Get(c.url)
		if err == nil {
			res.Body.Close()
		}
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestIsPrivatePeer(t *testing.T) {
	for _, c := range []struct {
		host, dialed, remote string
		want                 bool
	}{
		{host: "a.example", dialed: "a.example:80", remote: "10.0.0.1", want: true},
		{host: "a.example", dialed: "a.example:80", remote: "203.0.113.1"},
		{host: "a.example", dialed: "proxy.example:80", remote: "10.0.0.1"},
		{host: "203.0.113.1", dialed: "proxy.example:80", remote: "10.0.0.1"},
		{host: "10.0.0.2", dialed: "proxy.example:80", remote: "10.0.0.1", want: true},
	} {
		if IsPrivatePeer(c.host, c.dialed, &net.TCPAddr{IP: net.ParseIP(c.remote)}) != c.want {
			t.Errorf("wrong for %+v", c)
		}
	}
}
