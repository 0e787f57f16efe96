package gateway_test

import (
	"crypto/sha256"
	"sync/atomic"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// erasingHost erases the output of the first result, and refuses that result as the host's gate would.
type erasingHost struct {
	gateway.Orchestrator
	blobs  *fakeBlobs
	erased atomic.Bool
}

func (h *erasingHost) Tell(to actors.Address, cmd *eventv1.Command, done func(any, error)) {
	r := cmd.GetReturnResult()
	if r == nil || h.erased.Swap(true) {
		h.Orchestrator.Tell(to, cmd, done)
		return
	}
	h.blobs.mu.Lock()
	delete(h.blobs.m, [32]byte(r.Output.Sha256))
	h.blobs.mu.Unlock()
	done(nil, actors.ErrErasing)
}

func TestErasedOutputIsSentAndStoredAgain(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(_ *gateway.Config, d *gateway.Deps) {
		d.Orchestrator = &erasingHost{Orchestrator: d.Orchestrator, blobs: d.Blobs.(*fakeBlobs)}
	})
	worker, _, _ := runAgent(t, r, func(c *agent.Config) { c.Runner = &reverseRunner{} })
	r.host.waitReady(t, worker.PublicKey())
	r.host.submit("job", r.spec(t, []byte("input")))
	r.host.dispatch(t, "job", 0, worker.PublicKey())
	factOf[*eventv1.ResultReturned](t, r.host, actors.SlotAddress("job", 0), nil)
	if _, err := r.blobs.Get(t.Context(), sha256.Sum256([]byte("tupni"))); err != nil {
		t.Errorf("the recorded output is not stored: %v", err)
	}
	r.expectStripCount(t, 0)
}
