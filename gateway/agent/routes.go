package agent

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/gateway/mirror"
)

// routes decides how a worker connects to orchestrators, for both sessions and HTTP requests. The addresses that its
// owner has named are trusted. An address that an orchestrator has advertised must be public, unless the owner allows
// private ones or the named server is itself private. It is safe for concurrent use.
type routes struct {
	cfg    Config
	named  []*url.URL
	direct http.RoundTripper // carries the requests to trusted addresses
	guard  *mirror.Guard     // carries all others

	// privateServer is set if the named server that last welcomed the worker did so from a private address. A mere
	// connection is no evidence, because an operator can point its name at any address.
	privateServer atomic.Bool
}

func newRoutes(cfg Config, total *atomic.Int64) *routes {
	if cfg.PublicOnly {
		cfg.HTTP = nil
		cfg.Dial = nil
	}
	r := &routes{
		cfg:    cfg,
		direct: mirror.CountingTransport(total),
		// A cluster may run without TLS. gatewayList.learn keeps a worker that uses TLS from giving it up.
		guard: mirror.NewGuard(mirror.GuardConfig{AllowPlaintext: !cfg.PublicOnly, Traffic: total}),
	}
	if cfg.HTTP != nil && cfg.HTTP.Transport != nil {
		r.direct = mirror.EstimateTraffic(cfg.HTTP.Transport, total)
	}
	for _, server := range append([]string{cfg.Server}, cfg.Servers...) {
		if u, err := url.Parse(server); err == nil {
			r.named = append(r.named, u)
		}
	}
	return r
}

func (r *routes) isNamed(u *url.URL) bool {
	return slices.ContainsFunc(r.named, func(n *url.URL) bool { return n.Scheme == u.Scheme && n.Host == u.Host })
}

func (r *routes) trusts(u *url.URL) bool {
	return !r.cfg.PublicOnly && (r.cfg.PrivateMirrors || r.privateServer.Load() || r.isNamed(u))
}

// welcomed notes that the orchestrator at u has completed a handshake, and whether it is in a private network.
func (r *routes) welcomed(u *url.URL, private bool) {
	if r.isNamed(u) {
		r.privateServer.Store(private)
	}
}

// dialer returns the function that opens the connection of a session with the orchestrator at u.
func (r *routes) dialer(ctx context.Context, u *url.URL) (mirror.DialFunc, error) {
	trusted := r.trusts(u)
	switch {
	case trusted && r.cfg.Dial == nil:
		return new(net.Dialer).DialContext, nil
	case trusted:
		return r.cfg.Dial, nil
	case r.cfg.Dial == nil:
		return r.guard.Dialer(ctx, u.String())
	}
	return r.cfg.Dial, mirror.CheckHost(ctx, u.Hostname())
}

// client returns the client for requests to orchestrators. By default, a redirect to another host must pass the
// guard of the mirrors.
func (r *routes) client(mirrors *mirror.Guard) *http.Client {
	if r.cfg.HTTP == nil {
		return &http.Client{Transport: mirrors.Redirects(r)}
	}
	client := *r.cfg.HTTP
	client.Transport = r
	return &client
}

// RoundTrip implements http.RoundTripper.
func (r *routes) RoundTrip(req *http.Request) (*http.Response, error) {
	if r.trusts(req.URL) {
		return r.direct.RoundTrip(req)
	}
	if r.cfg.HTTP == nil || r.cfg.HTTP.Transport == nil {
		return r.guard.RoundTrip(req)
	}
	if err := mirror.CheckHost(req.Context(), req.URL.Hostname()); err != nil {
		return nil, err
	}
	return r.direct.RoundTrip(req)
}

// closeIdleConnections leaves the connections of Config.HTTP open, because other agents may share them.
func (r *routes) closeIdleConnections() {
	r.guard.CloseIdleConnections()
	if own, ok := r.direct.(transport); ok {
		own.CloseIdleConnections()
	}
}
