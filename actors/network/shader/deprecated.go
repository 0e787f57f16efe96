// Package shader forwards to actors/workload/inference/shader.
//
// Deprecated: Import github.com/shardy-network/orchestrator/actors/workload/inference/shader instead.
package shader

import (
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/actors/workload/inference/shader"
)

// These are the types of package shader.
type (
	Kernel = shader.Kernel
)

// Write calls [shader.Write].
func Write(l *plan.Listing, samples int) (k *Kernel, err error) {
	return shader.Write(l, samples)
}
