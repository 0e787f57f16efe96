package host

import (
	"github.com/shardy-network/orchestrator/actors/admission/kernel"
	"github.com/shardy-network/orchestrator/actors/dispatch"
)

// UsesWeights reports whether the fleet is large enough for the dispatcher to need dispatch.Worker.Throughput. It does
// not block.
func (h *Host) UsesWeights() bool { return h.usesWeights.Load() }

// updateWeights refreshes the result of UsesWeights, and tells the matcher whether a waiting module is a kernel. A
// module that cannot be read counts as an ordinary one.
func (h *Host) updateWeights() {
	name, err := query(h.ctx, h, func(d *dispatcher) []byte {
		h.usesWeights.Store(d.matcher.UsesWeights())
		return d.matcher.Unclassified()
	})
	if err != nil || len(name) != 32 || h.cfg.Blobs == nil {
		return
	}
	module, err := h.cfg.Blobs.Get(h.ctx, [32]byte(name))
	isKernel := err == nil && kernel.Of(module) != nil
	h.toDispatcher(matcherUpdate(func(m *dispatch.Matcher) { m.Classify(name, isKernel) }))
}
