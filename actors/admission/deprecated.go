package admission

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

// CardUnproven is the former name of [GPUUnproven].
//
// Deprecated: Use [GPUUnproven].
func CardUnproven(claim *eventv1.Profile, proven *eventv1.Proven) bool {
	return GPUUnproven(claim, proven)
}
