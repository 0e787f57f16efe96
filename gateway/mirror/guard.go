package mirror

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

// ErrPrivate means that a request was not sent, because it might have reached the worker's own network.
var ErrPrivate = errors.New("not a public https address; a worker that trusts its operator can allow it with " +
	"--private-mirrors, or with --mesh-allow-private for a discovered operator")

var (
	globalIPv6 = netip.MustParsePrefix("2000::/3")
	// reserved lists the ranges that package netip counts as global, but that are local or can be
	// translated to a local address.
	reserved = []netip.Prefix{
		netip.MustParsePrefix("0.0.0.0/8"),
		netip.MustParsePrefix("100.64.0.0/10"),
		netip.MustParsePrefix("192.0.0.0/24"),
		netip.MustParsePrefix("198.18.0.0/15"),
		netip.MustParsePrefix("240.0.0.0/4"),
		netip.MustParsePrefix("2001::/32"),
		netip.MustParsePrefix("2002::/16"),
	}
)

func isPublic(ip netip.Addr) bool {
	ip = ip.Unmap()
	if !ip.IsGlobalUnicast() || ip.IsPrivate() || ip.Is6() && !globalIPv6.Contains(ip) {
		return false
	}
	return !slices.ContainsFunc(reserved, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// GuardConfig lists the exceptions of a Guard. The zero value has none.
type GuardConfig struct {
	// Server is an orchestrator URL that the worker's owner has configured. If it states an IP address, that address is
	// exempt.
	Server string
	// AllowPrivate permits every request.
	AllowPrivate bool
	// AllowPlaintext permits requests to public addresses without TLS.
	AllowPlaintext bool
	// Traffic, if set, counts the bytes of RoundTrip's connections.
	Traffic *atomic.Int64
}

// A Guard is an http.RoundTripper for URLs that an operator has chosen. It connects only to public
// addresses. It also requires TLS, because a device on the worker's network can have a public address.
type Guard struct {
	cfg        GuardConfig
	dialPublic DialFunc
	server     netip.Addr      // is exempt, because the worker's owner has named it
	open       *http.Transport // uses the environment's proxy
	public     *http.Transport // checks each address as it connects, so that DNS cannot change it afterwards
}

// NewGuard returns a guard with its own connections.
func NewGuard(cfg GuardConfig) *Guard {
	dialer := &net.Dialer{Timeout: time.Minute, Control: func(_, address string, _ syscall.RawConn) error {
		to, err := netip.ParseAddrPort(address)
		if err != nil || !isPublic(to.Addr()) {
			return ErrPrivate
		}
		return nil
	}}
	g := &Guard{
		cfg:        cfg,
		dialPublic: dialer.DialContext,
		open: &http.Transport{
			Proxy:               http.ProxyFromEnvironment,
			TLSHandshakeTimeout: time.Minute,
			IdleConnTimeout:     time.Minute,
		},
		public: &http.Transport{
			DialContext:         dialer.DialContext,
			TLSHandshakeTimeout: time.Minute,
			IdleConnTimeout:     time.Minute,
		},
	}
	if cfg.Traffic != nil {
		CountTraffic(g.open, cfg.Traffic)
		CountTraffic(g.public, cfg.Traffic)
	}
	if u, err := url.Parse(cfg.Server); err == nil {
		g.server = literalAddress(u.Hostname())
	}
	return g
}

// RoundTrip sends one request without a body. It adds no cookies and follows no redirect.
func (g *Guard) RoundTrip(r *http.Request) (*http.Response, error) {
	t, err := g.transport(r)
	if err != nil {
		return nil, err
	}
	return t.RoundTrip(r)
}

// A DialFunc opens a network connection.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// Dialer returns the function with which a WebSocket may connect to a base URL, or to the environment's proxy for it.
func (g *Guard) Dialer(ctx context.Context, base string) (DialFunc, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, base, nil)
	if err != nil {
		return nil, err
	}
	t, err := g.transport(r)
	if err != nil {
		return nil, err
	}
	if t == g.open {
		return new(net.Dialer).DialContext, nil
	}
	return g.dialPublic, nil
}

// MayBePublic reports whether a URL can pass a guard, as far as that is known without resolving its name.
func MayBePublic(base string) bool {
	u, err := url.Parse(base)
	if err != nil || u.Scheme != "https" {
		return false
	}
	ip := literalAddress(u.Hostname())
	return !ip.IsValid() || isPublic(ip)
}

// transport returns the transport that may carry a request.
func (g *Guard) transport(r *http.Request) (*http.Transport, error) {
	host := r.URL.Hostname()
	if g.cfg.AllowPrivate || g.server.IsValid() && g.server == literalAddress(host) {
		return g.open, nil
	}
	if r.URL.Scheme != "https" && !g.cfg.AllowPlaintext {
		return nil, fmt.Errorf("%s: %w", host, ErrPrivate)
	}
	proxy, err := g.open.Proxy(r)
	if err != nil {
		return nil, err
	}
	if proxy == nil {
		return g.public, nil
	}
	// The proxy resolves the name again. If it gets a private address then, the server at that address
	// has no certificate for the name, and receives no request. A plaintext request lacks that protection.
	if err := CheckHost(r.Context(), host); err != nil {
		return nil, err
	}
	return g.open, nil
}

// CheckHost returns ErrPrivate unless all addresses of a host are public now. It is for a connection that a Guard does
// not open itself, and is weaker, because the name may resolve differently afterwards.
func CheckHost(ctx context.Context, host string) error {
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(ips, func(ip netip.Addr) bool { return !isPublic(ip) }) {
		return fmt.Errorf("%s: %w", host, ErrPrivate)
	}
	return nil
}

// IsPrivatePeer reports whether a connection to host, for which the address dialed was opened and reached remote, is
// known to end in a private network. It makes no DNS query, because the host's operator could answer that differently.
func IsPrivatePeer(host, dialed string, remote net.Addr) bool {
	if ip := literalAddress(host); ip.IsValid() {
		return !isPublic(ip)
	}
	if dialedHost, _, _ := net.SplitHostPort(dialed); dialedHost != host { // remote is a proxy.
		return false
	}
	tcp, ok := remote.(*net.TCPAddr)
	return !ok || !isPublic(tcp.AddrPort().Addr())
}

// CloseIdleConnections closes the connections that carry no request.
func (g *Guard) CloseIdleConnections() {
	g.open.CloseIdleConnections()
	g.public.CloseIdleConnections()
}

// Redirects returns a transport that uses next, except for redirects to another host, which it guards.
func (g *Guard) Redirects(next http.RoundTripper) http.RoundTripper {
	return redirectGuard{guard: g, next: next}
}

type redirectGuard struct {
	guard *Guard
	next  http.RoundTripper
}

func (t redirectGuard) RoundTrip(r *http.Request) (*http.Response, error) {
	first := r
	for first.Response != nil {
		first = first.Response.Request
	}
	if r.URL.Host != first.URL.Host || r.URL.Scheme != first.URL.Scheme {
		return t.guard.RoundTrip(r)
	}
	return t.next.RoundTrip(r)
}
