package liveness

import (
	"context"
	"io"
	"net"
	"sync"
	"time"
)

const socketLatency = time.Millisecond

// listener accepts in-memory connections.
type listener struct {
	accepted chan net.Conn
	closed   context.Context
	close    context.CancelFunc
}

func newListener() *listener {
	l := &listener{accepted: make(chan net.Conn)}
	l.closed, l.close = context.WithCancel(context.Background())
	return l
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error   { l.close(); return nil }
func (l *listener) Addr() net.Addr { return loopback }

var loopback = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}

// dial connects to the listener. The connection stalls or fails according to the valves, and breaks
// when the context reset ends.
func (l *listener) dial(ctx, reset context.Context, valves ...*valve) (net.Conn, error) {
	for _, v := range valves {
		if err := v.pass(ctx); err != nil {
			return nil, networkError(err)
		}
	}
	near, far := net.Pipe()
	life, end := context.WithCancel(reset)
	context.AfterFunc(life, sync.OnceFunc(func() {
		_ = near.Close()
		_ = far.Close()
	}))
	select {
	case l.accepted <- &socket{far, life, end, valves}:
		return &socket{near, life, end, valves}, nil
	case <-l.closed.Done():
		end()
		return nil, networkError(errDown)
	}
}

// socket is one end of an in-memory connection.
type socket struct {
	net.Conn
	life   context.Context
	end    context.CancelFunc
	valves []*valve
}

func (s *socket) Write(p []byte) (int, error) {
	time.Sleep(socketLatency)
	for _, v := range s.valves {
		if err := v.pass(s.life); err != nil {
			s.end()
			return 0, networkError(err)
		}
	}
	n, err := s.Conn.Write(p)
	return n, networkError(err)
}

func (s *socket) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	return n, networkError(err)
}

func (s *socket) Close() error         { s.end(); return nil }
func (s *socket) RemoteAddr() net.Addr { return loopback }

// networkError gives an error the type that a TCP connection would return.
func networkError(err error) error {
	if _, typed := err.(net.Error); typed || err == nil || err == io.EOF {
		return err
	}
	return &net.OpError{Op: "simulate", Net: "tcp", Err: err}
}
