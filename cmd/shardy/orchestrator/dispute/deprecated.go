//lint:file-ignore SA1019 The deprecated type Shelf must be forwarded too.

// Package dispute forwards to gateway/referee/dispute.
//
// Deprecated: Import github.com/shardy-network/orchestrator/gateway/referee/dispute instead.
package dispute

import (
	"context"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/gateway/referee/dispute"
	"github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These are the types of package dispute.
type (
	Bench   = dispute.Bench
	Court   = dispute.Court
	Finding = dispute.Finding
	Shelf   = dispute.Shelf
	Store   = dispute.Store
)

// These are copies of the variables of package dispute, so assigning to them has no effect there.
var (
	ErrWhole = dispute.ErrWhole
)

// Kernel calls [dispute.Kernel].
func Kernel(module []byte, spec *eventv1.JobSpec) *wgsl.Kernel {
	return dispute.Kernel(module, spec)
}

// Refute calls [dispute.Refute].
func Refute(ctx context.Context, k *wgsl.Kernel, candidates []actors.Candidate, b Bench) (slots []uint32, groups int, err error) {
	return dispute.Refute(ctx, k, candidates, b)
}

// Spot calls [dispute.Spot].
func Spot(ctx context.Context, k *wgsl.Kernel, accepted actors.Candidate, seed []byte, b Bench) (groups int, right bool, err error) {
	return dispute.Spot(ctx, k, accepted, seed, b)
}

// Trace calls [dispute.Trace].
func Trace(ctx context.Context, k *wgsl.Kernel, candidates []actors.Candidate, c Court) (f Finding, err error) {
	return dispute.Trace(ctx, k, candidates, c)
}
