package agent

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/gateway/socket"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// relocatedConn is a loopback connection that reports another address for its peer.
type relocatedConn struct {
	*net.TCPConn
	peer net.IP
}

func (c relocatedConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: c.peer, Port: 80} }

// openSilentSession connects to a local server that never answers, and that seems to have the given address.
func openSilentSession(t *testing.T, peer string) *session {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if conn, err := socket.Accept(w, r, wire.Subprotocol, nil, socket.Options{}); err == nil {
			<-t.Context().Done()
			_ = conn.Close()
		}
	}))
	t.Cleanup(server.Close)
	cfg := Config{Server: "http://shardy.invalid", Key: make([]byte, 64), Runner: &stubRunner{}}
	cfg.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
		tcp, _ := conn.(*net.TCPConn)
		return relocatedConn{TCPConn: tcp, peer: net.ParseIP(peer)}, err
	}
	a, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.writers.Close)
	s, err := a.connect(t.Context(), gatewayAddr{base: cfg.Server})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.conn.Close() })
	return s
}

func TestSessionKnowsWhetherItsServerIsPrivate(t *testing.T) {
	for peer, want := range map[string]bool{"10.0.0.1": true, "93.184.216.34": false} {
		if got := openSilentSession(t, peer).private; got != want {
			t.Errorf("%s: private is %t, want %t", peer, got, want)
		}
	}
}

func TestMessageAfterADrainKeepsTheConnectionOpen(t *testing.T) {
	s := openSilentSession(t, "127.0.0.1")
	s.conn.End(wire.CloseCode(0), "drained", time.Minute)
	s.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskAck{TaskAck: &workerv1.TaskAck{Tokens: []uint64{1}}}})
	select {
	case <-s.conn.Closed():
		t.Error("the connection was closed before the orchestrator had read its last messages")
	default:
	}
}
