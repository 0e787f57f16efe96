package download

import (
	"context"
	"crypto/tls"
	"net"
	"syscall"
)

type connKey struct{}

// ConnContext is a value for http.Server.ConnContext that enables [LimitBuffer].
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	if secure, ok := c.(*tls.Conn); ok {
		c = secure.NetConn()
	}
	return context.WithValue(ctx, connKey{}, c)
}

// LimitBuffer makes the socket of a request accept little more than it can send, if the system supports
// that. A socket otherwise accepts megabytes at a time, and a download that is moving seems silent in
// between.
func LimitBuffer(ctx context.Context) {
	c, ok := ctx.Value(connKey{}).(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(limitUnsent) // This fails only for a closed connection, which the next write reports.
	}
}
