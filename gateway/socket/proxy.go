package socket

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/url"

	"github.com/gorilla/websocket"
)

// useProxy makes a dialer for one connection use the proxy that choose returns. The WebSocket library knows only the
// schemes http and socks5, while net/http, which a worker's downloads use, also knows https and socks5h. An https proxy
// is verified with the dialer's TLS configuration.
func useProxy(d *websocket.Dialer, choose func(*http.Request) (*url.URL, error)) {
	var secure *tls.Config // set if the connection to the proxy needs TLS
	d.Proxy = func(r *http.Request) (*url.URL, error) {
		chosen, err := choose(r)
		if chosen == nil || err != nil {
			return nil, err
		}
		proxy := *chosen
		switch proxy.Scheme {
		case "socks5", "socks5h": // The library always lets the proxy resolve names.
			proxy.Scheme = "socks5"
			proxy.Host = net.JoinHostPort(proxy.Hostname(), cmp.Or(proxy.Port(), "1080"))
		case "https":
			secure = cmp.Or(d.TLSClientConfig.Clone(), new(tls.Config))
			secure.ServerName = proxy.Hostname()
			proxy.Scheme = "http"
			proxy.Host = net.JoinHostPort(proxy.Hostname(), cmp.Or(proxy.Port(), "443"))
		}
		return &proxy, nil
	}
	dial := d.NetDialContext
	d.NetDialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil || secure == nil {
			return conn, err
		}
		return tls.Client(conn, secure), nil // The first write does the handshake, under the library's deadline.
	}
}
