package esdbserver

import (
	"bytes"
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
)

// EventStoreDB has an HTTP interface on the same port, and this server has not. Who calls it hears that, in HTTP.
const noHTTP = "HTTP/1.1 501 Not Implemented\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\nContent-Length: "

const noHTTPText = "unimplemented: EventStoreDB's HTTP interface is not offered here, only its gRPC protocol\n"

// httpMethods begin a request of HTTP/1. A client of gRPC begins with "PRI", one of TLS with a byte that is no text.
var httpMethods = [][]byte{[]byte("GET "), []byte("POST "), []byte("PUT "), []byte("HEAD "), []byte("DELETE "), []byte("OPTIONS "), []byte("PATCH ")}

// greeted is a connection that is listened to before anything is said on it: what the server says first would spoil an
// answer in HTTP.
type sniffingConn struct {
	net.Conn

	received atomic.Bool // the client has said something; set under mu, after held was sent
	mu       sync.Mutex  // guards held
	buffered []byte      // what the server wants to say first: some 100 bytes
}

// Read answers a request of HTTP/1 and reports the end of the connection then.
func (g *sniffingConn) Read(b []byte) (int, error) {
	n, err := g.Conn.Read(b)
	if n == 0 || g.received.Load() {
		return n, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	defer g.received.Store(true)
	for _, m := range httpMethods {
		if bytes.HasPrefix(b[:n], m) {
			g.buffered = nil
			_, _ = io.WriteString(g.Conn, noHTTP+strconv.Itoa(len(noHTTPText))+"\r\n\r\n"+noHTTPText)
			return 0, io.EOF
		}
	}
	if held := g.buffered; len(held) > 0 {
		g.buffered = nil
		if _, werr := g.Conn.Write(held); werr != nil {
			return n, werr
		}
	}
	return n, err
}

// Write holds back what comes before the client has said anything.
func (g *sniffingConn) Write(b []byte) (int, error) {
	if g.received.Load() {
		return g.Conn.Write(b)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.received.Load() {
		return g.Conn.Write(b)
	}
	g.buffered = append(g.buffered, b...)
	return len(b), nil
}
