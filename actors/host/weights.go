package host

import (
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
)

// UsesWeights reports whether the fleet is large enough for the dispatcher to need dispatch.Worker.Throughput. It does
// not block.
func (h *Host) UsesWeights() bool { return h.usesWeights.Load() }

// updateWeights refreshes the result of UsesWeights, and tells the matcher the class of a waiting module. A module that
// is lost counts as neither a kernel nor portable.
func (h *Host) updateWeights() {
	name, err := query(h.ctx, h, func(d *dispatcher) []byte {
		h.usesWeights.Store(d.matcher.UsesWeights())
		return d.matcher.Unclassified()
	})
	if err != nil || len(name) != 32 || h.cfg.Blobs == nil {
		return
	}
	var class dispatch.ModuleClass
	switch module, err := h.cfg.Blobs.Get(h.ctx, [32]byte(name)); {
	case err == nil:
		class = dispatch.ModuleClass{Kernel: wgsl.Of(module) != nil, Portable: wasm.Portable(module)}
	case unavailable(err):
		return // The next call tries again.
	}
	h.toDispatcher(matcherUpdate(func(m *dispatch.Matcher) { m.SetClass(name, class) }))
}
