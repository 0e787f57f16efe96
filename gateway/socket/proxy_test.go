package socket

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/gorilla/websocket"
)

// relay confirms a tunnel with reply, and connects it to a server until one side ends.
func relay(client net.Conn, reply string, to *httptest.Server) {
	defer client.Close()
	server, err := net.Dial("tcp", to.Listener.Addr().String())
	if err != nil {
		return
	}
	defer server.Close()
	_, _ = io.WriteString(client, reply) // The client reports any failure.
	go io.Copy(server, client)
	_, _ = io.Copy(client, server)
}

// serveSOCKS answers one request for an IPv4 address.
func serveSOCKS(l net.Listener, to *httptest.Server) {
	client, err := l.Accept()
	if err != nil {
		return
	}
	_, _ = io.CopyN(io.Discard, client, 3)
	_, _ = io.WriteString(client, "\x05\x00")
	_, _ = io.CopyN(io.Discard, client, 10)
	relay(client, "\x05\x00\x00\x01\x00\x00\x00\x00\x00\x00", to)
}

func TestProxySchemesOfNetHTTP(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if ws, err := new(websocket.Upgrader).Upgrade(w, r, nil); err == nil {
			ws.Close()
		}
	}))
	defer server.Close()
	tunnel := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if client, _, err := http.NewResponseController(w).Hijack(); err == nil {
			relay(client, "HTTP/1.1 200 OK\r\n\r\n", server)
		}
	})
	plain, secure := httptest.NewServer(tunnel), httptest.NewTLSServer(tunnel)
	defer plain.Close()
	defer secure.Close()
	socks, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer socks.Close()
	go serveSOCKS(socks, server)

	for scheme, c := range map[string]struct {
		proxy net.Listener
		port  string
	}{
		"http":    {proxy: plain.Listener, port: "80"},
		"https":   {proxy: secure.Listener, port: "443"},
		"socks5h": {proxy: socks, port: "1080"},
	} {
		d := websocket.Dialer{
			TLSClientConfig: server.Client().Transport.(*http.Transport).TLSClientConfig,
			NetDialContext: func(_ context.Context, network, address string) (net.Conn, error) {
				if address != "127.0.0.1:"+c.port {
					t.Errorf("%s: the dialer asks for %s, want the port %s", scheme, address, c.port)
				}
				return net.Dial(network, c.proxy.Addr().String())
			},
		}
		useProxy(&d, http.ProxyURL(&url.URL{Scheme: scheme, Host: "127.0.0.1"}))
		ws, _, err := d.DialContext(t.Context(), "wss://"+server.Listener.Addr().String(), nil)
		if err != nil {
			t.Fatalf("%s: %v", scheme, err)
		}
		ws.Close()
	}
}
