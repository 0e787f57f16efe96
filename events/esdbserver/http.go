package esdbserver

import (
	"bytes"
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
)

// EventStoreDB serves an HTTP interface on the same port, but this server does not. An HTTP/1
// client receives a 501 response that explains this.
const noHTTP = "HTTP/1.1 501 Not Implemented\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\nContent-Length: "

const noHTTPText = "unimplemented: EventStoreDB's HTTP interface is not offered here, only its gRPC protocol\n"

// httpMethods are the prefixes of an HTTP/1 request. A gRPC client begins with "PRI", and a TLS
// client with a non-printable byte.
var httpMethods = [][]byte{[]byte("GET "), []byte("POST "), []byte("PUT "), []byte("HEAD "), []byte("DELETE "), []byte("OPTIONS "), []byte("PATCH ")}

// sniffingConn delays the server's first write until the client has sent something. Otherwise the
// server's HTTP/2 preface would corrupt the response to an HTTP/1 request.
type sniffingConn struct {
	net.Conn

	received atomic.Bool // whether the client has sent data; set with mu held, after buffered has been sent
	mu       sync.Mutex  // guards buffered
	buffered []byte      // the server's delayed first writes, about 100 bytes
}

// Read reads from the connection. If the first bytes are an HTTP/1 request, it writes the 501
// response and returns io.EOF.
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

// Write buffers b until the client has sent its first bytes.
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
