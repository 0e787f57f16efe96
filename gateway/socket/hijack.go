package socket

import (
	"bufio"
	"net"
	"net/http"
)

// hijacker gives the WebSocket library a bufferedConn in place of the server's connection.
type hijacker struct {
	http.ResponseWriter
	conn *Conn
	opt  Options
}

// Hijack implements http.Hijacker.
func (h *hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	raw, rw, err := http.NewResponseController(h.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	h.conn.buffered = newBufferedConn(raw, h.opt)
	// Replace the server's reader only if it is empty. If the client sent data too early, the
	// library must see that data, so that it refuses the upgrade.
	if rw.Reader.Buffered() == 0 {
		h.conn.in = new(bufio.Reader)
		h.conn.acquireReadBuffer()
		rw.Reader = h.conn.in
	}
	return h.conn.buffered, rw, nil
}
