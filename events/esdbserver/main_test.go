package esdbserver

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/EventStore/EventStore-Client-Go/v4/esdb"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// testTimeout bounds every wait for something that must happen.
const testTimeout = 2 * time.Minute

func TestMain(m *testing.M) { soaktest.MainWithLeakCheck(m) }

// serve starts a server for log, and returns it with its address.
func serve(t testing.TB, log events.Log, cfg Config) (*Server, string) {
	t.Helper()
	s, err := New(log, cfg)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		if err := <-served; !errors.Is(err, ErrClosed) {
			t.Errorf("serve: %v", err)
		}
		if err := log.Close(); err != nil {
			t.Error(err)
		}
	})
	return s, l.Addr().String()
}

// dial opens an official client.
func dial(t testing.TB, uri string) *esdb.Client {
	t.Helper()
	cfg, err := esdb.ParseConnectionString(uri)
	if err != nil {
		t.Fatal(err)
	}
	cfg.Logger = esdb.NoopLogging()
	cfg.DefaultDeadline = new(testTimeout)
	c, err := esdb.NewClient(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// newClient starts a server for an in-memory log, and returns an official client and the log.
func newClient(t testing.TB) (*esdb.Client, events.Log) {
	log := memlog.New()
	_, addr := serve(t, log, Config{})
	return dial(t, "esdb://"+addr+"?tls=false"), log
}

func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}
