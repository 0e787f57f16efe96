package gateway

import (
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"
)

// proxyWarningInterval is the least time between two warnings about an untrusted proxy. Any peer can send the headers,
// so the limit is for all peers together.
const proxyWarningInterval = 10 * time.Minute

// forwardingHeaders are the headers in which proxies pass on the client's address.
var forwardingHeaders = []string{"X-Forwarded-For", "Forwarded", "X-Real-Ip"}

// trustedProxies finds the address of a client behind proxies. It is safe for concurrent use.
type trustedProxies struct {
	prefixes []netip.Prefix
	log      *slog.Logger
	warning  rate.Sometimes
}

// clientIP returns the client's address. This is the connection's remote address or, behind trusted
// proxies, the last address in X-Forwarded-For that is not itself a trusted proxy.
func (tp *trustedProxies) clientIP(r *http.Request) netip.Addr {
	ip, ok := parseAddr(r.RemoteAddr)
	if !ok || !tp.trusted(ip) {
		return ip
	}
	hops := strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")
	for _, text := range slices.Backward(hops) {
		hop, ok := parseAddr(strings.TrimSpace(text))
		if !ok {
			break
		}
		ip = hop
		if !tp.trusted(hop) {
			break
		}
	}
	return ip
}

func (tp *trustedProxies) trusted(ip netip.Addr) bool {
	for _, p := range tp.prefixes {
		if p.Contains(ip) {
			return true
		}
	}
	return false
}

func parseAddr(text string) (netip.Addr, bool) {
	if p, err := netip.ParseAddrPort(text); err == nil {
		return p.Addr().Unmap(), true
	}
	a, err := netip.ParseAddr(text)
	return a.Unmap(), err == nil
}

// warnOfProxy warns if a request seems to come through a proxy, but is attributed to the proxy's
// own address: either the proxy is not trusted, or it sends no X-Forwarded-For. All workers behind
// the proxy then count as one network for identity groups or, if the proxy's address is private, as
// having no network.
func (tp *trustedProxies) warnOfProxy(r *http.Request) {
	peer, _ := parseAddr(r.RemoteAddr)
	for _, header := range forwardingHeaders {
		if r.Header.Get(header) == "" {
			continue
		}
		switch {
		case !tp.trusted(peer):
			tp.warning.Do(func() {
				tp.log.Warn("forwarding header from an untrusted peer is ignored, so workers behind it are not grouped by their own addresses; if the peer is your proxy, add it to --trusted-proxy",
					"peer", peer, "header", header)
			})
		case header != "X-Forwarded-For":
			tp.warning.Do(func() {
				tp.log.Warn("trusted proxy sends no X-Forwarded-For, so workers behind it are not grouped by their own addresses; configure it to send that header",
					"peer", peer, "header", header)
			})
		}
		return
	}
}
