package kurrent_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/kurrent"
)

// testServer is a log server that can be stopped and restarted on the same port.
type testServer struct {
	t    testing.TB
	log  events.Log
	cfg  esdbserver.Config
	addr string

	mu      sync.Mutex
	server  *esdbserver.Server
	serving sync.WaitGroup
}

// serve starts a server for log. At the end of the test it stops the server and then closes the
// log.
func serve(t testing.TB, log events.Log, cfg esdbserver.Config) *testServer {
	t.Helper()
	s := &testServer{t: t, log: log, cfg: cfg, addr: "127.0.0.1:0"}
	s.start()
	t.Cleanup(func() {
		s.stop()
		if err := log.Close(); err != nil {
			t.Errorf("closing the server's log: %v", err)
		}
	})
	return s
}

// start starts the server on its previous address.
func (s *testServer) start() {
	s.t.Helper()
	server, err := esdbserver.New(s.log, s.cfg)
	if err != nil {
		s.t.Fatal(err)
	}
	ln, err := net.Listen("tcp", s.addr)
	for deadline := time.Now().Add(testTimeout); err != nil && time.Now().Before(deadline); {
		time.Sleep(10 * time.Millisecond) // Another process on this machine has been given the port.
		ln, err = net.Listen("tcp", s.addr)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addr, s.server = ln.Addr().String(), server
	s.serving.Go(func() { _ = server.Serve(ln) })
}

func (s *testServer) stop() {
	s.mu.Lock()
	server := s.server
	s.server = nil
	s.mu.Unlock()
	if server != nil {
		_ = server.Close()
	}
	s.serving.Wait()
}

func (s *testServer) uri() string { return "esdb://" + s.addr + "?tls=false" }

// open returns a client of the server. It is closed at the end of the test.
func (s *testServer) open(o kurrent.Options) events.Log {
	s.t.Helper()
	return open(s.t, s.uri(), o)
}

func open(t testing.TB, uri string, o kurrent.Options) events.Log {
	t.Helper()
	if o.CallTimeout == 0 {
		o.CallTimeout = testTimeout
	}
	if o.Patience == 0 {
		o.Patience = o.CallTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	l, err := kurrent.Open(ctx, uri, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return l
}
