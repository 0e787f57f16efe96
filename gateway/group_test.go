package gateway

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"log/slog"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"pgregory.net/rapid"
)

func TestIdentityGroups(t *testing.T) {
	t.Parallel()
	key, owner := []byte("0123456789abcdef"), bytes.Repeat([]byte{1}, 32)
	group := func(owner []byte, ip string) string { return identityGroup(key, owner, netip.MustParseAddr(ip)) }
	for _, alone := range []string{"127.0.0.1", "::1", "10.1.2.3", "192.168.1.1", "fd00::1", "fe80::1%eth0"} {
		if g := group(nil, alone); g != "" {
			t.Errorf("%s is in group %q", alone, g)
		}
	}
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"203.0.113.1", "203.0.113.254", true},
		{"203.0.113.1", "203.0.114.1", false},
		{"2001:db8:1::1", "2001:db8:1:ffff::2", true},
		{"2001:db8:1::1", "2001:db8:2::1", false},
	} {
		if got := group(nil, c.a) == group(nil, c.b); got != c.same {
			t.Errorf("%s and %s: same group %v", c.a, c.b, got)
		}
	}
	other := bytes.Repeat([]byte{2}, 32)
	for name, c := range map[string]struct {
		a, b string
		same bool
	}{
		"one owner, a public and a local address": {group(owner, "203.0.113.1"), group(owner, "127.0.0.1"), true},
		"one owner, two networks":                 {group(owner, "203.0.113.1"), group(owner, "198.51.100.1"), true},
		"two owners, one network":                 {group(owner, "203.0.113.1"), group(other, "203.0.113.2"), true},
		"an owner and none, one network":          {group(owner, "203.0.113.1"), group(nil, "203.0.113.2"), true},
		"a recorded group of the owner alone":     {group(owner, "203.0.113.1"), groupHash(key, "owner", owner), true},
		"two owners, two networks":                {group(owner, "203.0.113.1"), group(other, "198.51.100.1"), false},
		"two owners, one private network":         {group(owner, "10.0.0.1"), group(other, "10.0.0.1"), false},
	} {
		if got := quorum.SameGroup(&quorum.Result{Group: c.a}, &quorum.Result{Group: c.b}); got != c.same {
			t.Errorf("%s: same group %v, want %v", name, got, c.same)
		}
	}
	if identityGroup([]byte("another key 0000"), nil, netip.MustParseAddr("203.0.113.1")) == group(nil, "203.0.113.1") {
		t.Error("the hash does not depend on the key")
	}
}

func TestForwardedForIsOnlyUsedFromTrustedProxies(t *testing.T) {
	t.Parallel()
	d := &Gateway{proxies: trustedProxies{prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}}
	for _, c := range []struct{ remote, header, want string }{
		{"203.0.113.9:1", "1.2.3.4", "203.0.113.9"},
		{"10.0.0.1:1", "1.2.3.4", "1.2.3.4"},
		{"10.0.0.1:1", "6.6.6.6, 1.2.3.4, 10.0.0.2", "1.2.3.4"},
		{"10.0.0.1:1", "", "10.0.0.1"},
		{"10.0.0.1:1", "nonsense", "10.0.0.1"},
		{"10.0.0.1:1", "6.6.6.6, nonsense", "10.0.0.1"},
		{"[::ffff:10.0.0.1]:1", "1.2.3.4", "1.2.3.4"},
	} {
		r := httptest.NewRequest("GET", "/", nil)
		r.RemoteAddr = c.remote
		if c.header != "" {
			r.Header.Set("X-Forwarded-For", c.header)
		}
		if got := d.proxies.clientIP(r).String(); got != c.want {
			t.Errorf("%s with %q: %s, want %s", c.remote, c.header, got, c.want)
		}
	}
	r := httptest.NewRequest("GET", "/", nil)
	r.RemoteAddr = "10.0.0.1:1"
	r.Header.Set("X-Forwarded-For", "2001:db8:1:2:3:4:5:6")
	if got := d.AddressOf(r).String(); got != "2001:db8:1:2::/64" {
		t.Errorf("an IPv6 host behind a proxy counts as %s", got)
	}
	if r.RemoteAddr = "@"; d.AddressOf(r).IsValid() {
		t.Error("AddressOf returned a valid prefix for a peer without an IP address")
	}
}

func TestUnusedForwardingHeadersAreReportedOnce(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ remote, header, want string }{
		{"127.0.0.1:1", "X-Forwarded-For", "--trusted-proxy"},
		{"127.0.0.1:1", "Forwarded", "--trusted-proxy"},
		{"127.0.0.1:1", "X-Real-IP", "--trusted-proxy"},
		{"127.0.0.1:1", "Accept", ""},
		{"10.0.0.1:1", "X-Forwarded-For", ""},
		{"10.0.0.1:1", "X-Real-IP", "sends no X-Forwarded-For"},
	} {
		var log strings.Builder
		d := &trustedProxies{
			prefixes: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")},
			log:      slog.New(slog.NewTextHandler(&log, nil)),
		}
		d.warning.Interval = proxyWarningInterval
		r := httptest.NewRequest("GET", "/", nil)
		r.RemoteAddr = c.remote
		r.Header.Set(c.header, "203.0.113.7")
		d.warnOfProxy(r)
		d.warnOfProxy(r)
		if got := log.String(); strings.Count(got, "\n") != min(len(c.want), 1) || !strings.Contains(got, c.want) {
			t.Errorf("%s from %s: logged %q, want %q", c.header, c.remote, got, c.want)
		}
	}
}

func TestConnLimiterCountsByHost(t *testing.T) {
	t.Parallel()
	_, key, _ := ed25519.GenerateKey(nil)
	cfg, err := Config{
		Key: key, GroupKey: make([]byte, 16), MaxConnections: 10, MaxConnectionsPerIP: 3, HandshakesPerIPPerSecond: 100, HandshakeBurstPerIP: 100,
	}.withDefaults()
	if err != nil {
		t.Fatal(err)
	}
	g, now := newConnLimiter(cfg), time.Unix(1000, 0)
	a, sibling, b := netip.MustParseAddr("2001:db8::1"), netip.MustParseAddr("2001:db8::2"), netip.MustParseAddr("203.0.113.1")
	for i, ip := range []netip.Addr{a, sibling, a} {
		if err := g.acquire(ip, now); err != nil {
			t.Fatalf("%d: %v", i, err)
		}
	}
	if err := g.acquire(sibling, now); err == nil {
		t.Fatal("a fourth connection from one /64 was accepted")
	}
	if err := g.acquire(b, now); err != nil {
		t.Fatal(err)
	}
	g.release(a, false)
	if err := g.acquire(sibling, now); err != nil {
		t.Fatalf("after a release: %v", err)
	}
	for range 6 {
		if err := g.acquire(netip.MustParseAddr("127.0.0.1"), now); err != nil {
			t.Fatal(err)
		}
	}
	if err := g.acquire(netip.MustParseAddr("127.0.0.1"), now); err == nil || g.connections() != 10 {
		t.Fatalf("%v with %d open", err, g.connections())
	}
	for _, ip := range []netip.Addr{a, sibling, sibling, b} {
		g.release(ip, false)
	}
	g.sweep(now.Add(2 * time.Minute))
	if len(g.hosts) != 0 {
		t.Fatalf("%d hosts remain, want 0", len(g.hosts))
	}
}

func TestInputCacheStaysWithinItsBounds(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		c := newInputCache(1000)
		for range rapid.IntRange(0, 3000).Draw(t, "puts") {
			n := rapid.IntRange(0, 300).Draw(t, "size")
			key := [32]byte{byte(rapid.IntRange(0, 255).Draw(t, "key")), byte(n), byte(n >> 8)}
			c.put(key, make([]byte, n))
			if got, ok := c.get(key); n <= 250 && (!ok || len(got) != n) {
				t.Fatal("the newest entry is not in the cache")
			}
			total := uint64(0)
			for _, v := range c.m {
				total += uint64(len(v))
			}
			if total != c.size || total > 1000 || len(c.order)-c.head != len(c.m) {
				t.Fatalf("%d bytes, counted %d, %d in order, %d kept", total, c.size, len(c.order)-c.head, len(c.m))
			}
		}
	})
}

func TestConfigIsChecked(t *testing.T) {
	t.Parallel()
	_, key, _ := ed25519.GenerateKey(nil)
	good := Config{Key: key, GroupKey: make([]byte, 16)}
	if err := good.Validate(); err != nil {
		t.Fatal(err)
	}
	for name, spoil := range map[string]func(*Config){
		"no key":              func(c *Config) { c.Key = nil },
		"short group key":     func(c *Config) { c.GroupKey = c.GroupKey[1:] },
		"frames above 1 GiB":  func(c *Config) { c.MaxFrame = 2 << 30 },
		"tier 3 below":        func(c *Config) { c.MaxFrame, c.MaxFrameTier3 = 2<<20, 1<<20 },
		"tiny queue":          func(c *Config) { c.MaxQueue = 1 },
		"negative timeout":    func(c *Config) { c.WriteTimeout = -1 },
		"short ping interval": func(c *Config) { c.PingInterval = time.Millisecond },
		"credits":             func(c *Config) { c.MaxCredits = 1 << 20 },
		"benchmark":           func(c *Config) { c.Benchmark.Parallel = -1 },
	} {
		c := good
		spoil(&c)
		if err := c.Validate(); !errors.Is(err, ErrConfig) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
