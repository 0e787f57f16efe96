package agent

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
	"github.com/shardy-network/orchestrator/gateway/ownrecord"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// agentFor returns an agent whose server is handler. cfg.Server is the path of its address.
func agentFor(t *testing.T, handler http.Handler, cfg Config) *Agent {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	_, cfg.Key, _ = ed25519.GenerateKey(nil)
	cfg.Server = server.URL + cfg.Server
	cfg.Runner = &stubRunner{}
	a, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.writers.Close)
	return a
}

func TestStatusShowsAQuarantineAndItsVerdicts(t *testing.T) {
	operator, _, _ := ed25519.GenerateKey(nil)
	a := agentFor(t, ownrecord.Handler(operator, func(context.Context, []byte) (ownrecord.Record, error) {
		return ownrecord.Record{Contradicted: 26}, nil
	}), Config{})
	a.noteDrain(&workerv1.Drain{Reason: admission.DescribeQuarantine(nil)})
	a.fetchRecord(t.Context(), operator)
	if s := a.Status(); s.Standing != sharing.Quarantined || s.Contradicted != 26 {
		t.Errorf("status: %+v", s)
	}
}

func TestAddressOfTheJoinPageGetsAdvice(t *testing.T) {
	a := agentFor(t, http.NotFoundHandler(), Config{Server: "/join/"})
	_, err := a.connect(t.Context(), a.gateways.current())
	if err == nil || !strings.HasSuffix(err.Error(), "use the address "+strings.TrimSuffix(a.cfg.Server, "/join")) {
		t.Errorf("connect: %v", err)
	}
}

func TestUnwritableCacheFallsBackToMemoryOrHoldsTasks(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for memory, repeats := range map[uint64]int{1000: 0, 999: 1} {
		b := &flakyBlobServer{data: make([]byte, 1000)}
		a := agentFor(t, b, Config{CacheDir: file, CacheBytes: memory})
		for range 2 {
			if _, err := a.blobs.get(t.Context(), blobRef{name: sha256.Sum256(b.data), ticket: "a ticket"}); err != nil {
				t.Fatal(err)
			}
		}
		b.mu.Lock()
		if s := a.Status(); len(b.ranges) != 1+repeats || len(s.Holds) != repeats || s.LastError == "" {
			t.Errorf("%d downloads with %d bytes of memory; status: %+v", len(b.ranges), memory, s)
		}
		b.mu.Unlock()
	}
}
