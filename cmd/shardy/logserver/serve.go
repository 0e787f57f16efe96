package logserver

import (
	"context"
	"errors"
	"net"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/esdbserver"
)

// A Server is a running log server.
type Server struct {
	server *esdbserver.Server
	addr   string
	ended  chan error
	access atomic.Pointer[access]
}

// Start listens on the given address and serves the log in the background. The log must stay open
// until the server is closed.
func Start(ctx context.Context, log events.Log, listen string, cfg esdbserver.Config) (*Server, error) {
	server, err := esdbserver.New(log, cfg)
	if err != nil {
		return nil, err
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", listen)
	if err != nil {
		return nil, errors.Join(err, server.Close())
	}
	s := &Server{server: server, addr: l.Addr().String(), ended: make(chan error, 1)}
	s.access.Store(&access{cfg.Users, cfg.TLS})
	go func() {
		err := server.Serve(l)
		if errors.Is(err, esdbserver.ErrClosed) {
			err = nil
		}
		s.ended <- err
		close(s.ended)
	}()
	return s, nil
}

// Addr returns the address on which the server listens.
func (s *Server) Addr() string { return s.addr }

// Ended returns a channel that delivers the server's error if it stops by itself, or nil after
// Close. The channel is then closed.
func (s *Server) Ended() <-chan error { return s.ended }

// Close terminates all calls and waits for the server to stop.
func (s *Server) Close() error {
	err := s.server.Close()
	return errors.Join(err, <-s.ended)
}
