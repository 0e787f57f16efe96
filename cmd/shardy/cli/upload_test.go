package cli

import (
	"bytes"
	"io"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// TestUploadReconnects checks that an upload survives cut connections and that every chunk arrives.
func TestUploadReconnects(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := newParallelScript(t)
	p := newFlakyProxy(t, s.world.URL)
	a, api := &core.App{Err: io.Discard}, core.DialAt("root", p.url)
	if _, err := api.GetStatus(t.Context(), &operatorv1.GetStatusRequest{}); err != nil {
		t.Fatal(err)
	}
	p.mu.Lock()
	p.budgets = []int64{100, 1000, 0, 100, 500, 2000, 50}
	p.mu.Unlock()
	p.cut()
	var chunks submit.Chunks
	for i := range 60 {
		chunks.InMemory = append(chunks.InMemory, bytes.Repeat([]byte{byte(i)}, 1000))
	}
	refs, err := submit.Upload(t.Context(), workcmd.Remote(a, api), &chunks)
	if err != nil || len(refs) != 60 {
		t.Fatalf("%d chunks, %v", len(refs), err)
	}
	p.mu.Lock()
	left := len(p.budgets)
	p.mu.Unlock()
	if left > 0 {
		t.Errorf("%d connections were not cut", left)
	}
	api = core.DialAt("root", s.world.URL) // Bypass the proxy, whose last connection may still be cut.
	for i, r := range refs {
		if _, err := api.PutBlob(t.Context(), &operatorv1.PutBlobRequest{Sha256: r.Sha256}); err != nil || r.Size != 1000 {
			t.Errorf("chunk %d: %v", i, err)
		}
	}
}
