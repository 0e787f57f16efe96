package agent

import (
	"crypto/ed25519"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"golang.org/x/sync/semaphore"

	"github.com/shardy-network/orchestrator/gateway/x/mirror"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func TestDiscoveredOperatorCannotReachAPrivateAddress(t *testing.T) {
	private := httptest.NewUnstartedServer(nil)
	private.Config.ConnState = func(net.Conn, http.ConnState) { t.Error("the worker has connected") }
	private.Start()
	defer private.Close()
	_, port, _ := net.SplitHostPort(private.Listener.Addr().String())
	_, key, _ := ed25519.GenerateKey(nil)
	for _, server := range []string{private.URL, "https://127.0.0.1:" + port, "https://localhost:" + port} {
		a, err := New(Config{Server: server, Key: key, Runner: &stubRunner{}, PublicOnly: true, PrivateMirrors: true})
		if err != nil {
			t.Fatal(err)
		}
		a.gateways.learn([]string{"wss://127.0.0.1:" + port + "/other"}, []byte("key"))
		for _, addr := range []gatewayAddr{a.gateways.current(), a.gateways.others()[0]} {
			if _, err := a.connect(t.Context(), addr); !errors.Is(err, mirror.ErrPrivate) {
				t.Errorf("connect to %s: %v", addr.base, err)
			}
		}
		if _, err := a.blobs.fetch(t.Context(), blobRef{mirrors: []string{server}}); !errors.Is(err, mirror.ErrPrivate) {
			t.Errorf("download from %s: %v", server, err)
		}
	}
}

func TestChallengesAreBoundedAboveAFullBatch(t *testing.T) {
	budget := semaphore.NewWeighted(maxChallengeBytes)
	c := &workerv1.BenchmarkChallenge{Input: make([]byte, 1024)}
	accepted := 0
	for range 20_000 {
		if _, err := reserveChallenge(budget, c); err == nil {
			accepted++
		}
	}
	if accepted < 4096 || accepted > 10_000 {
		t.Fatalf("accepted %d challenges", accepted)
	}
}
