package gateway

import (
	"net/http"
	"time"
)

// proxyWarningInterval is the least time between two warnings about an untrusted proxy. Any peer can send the headers,
// so the limit is for all peers together.
const proxyWarningInterval = 10 * time.Minute

// forwardingHeaders are the headers in which proxies pass on the client's address.
var forwardingHeaders = []string{"X-Forwarded-For", "Forwarded", "X-Real-Ip"}

// warnOfProxy warns if a request seems to come through a proxy, but is attributed to the proxy's
// own address: either the proxy is not trusted, or it sends no X-Forwarded-For. All workers behind
// the proxy then count as one network for identity groups or, if the proxy's address is private, as
// having no network.
func (g *Gateway) warnOfProxy(r *http.Request) {
	peer, _ := parseAddr(r.RemoteAddr)
	for _, header := range forwardingHeaders {
		if r.Header.Get(header) == "" {
			continue
		}
		switch {
		case !g.trusted(peer):
			g.proxyWarning.Do(func() {
				g.log.Warn("forwarding header from an untrusted peer is ignored, so workers behind it are not grouped by their own addresses; if the peer is your proxy, add it to --trusted-proxy",
					"peer", peer, "header", header)
			})
		case header != "X-Forwarded-For":
			g.proxyWarning.Do(func() {
				g.log.Warn("trusted proxy sends no X-Forwarded-For, so workers behind it are not grouped by their own addresses; configure it to send that header",
					"peer", peer, "header", header)
			})
		}
		return
	}
}
