package sample

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

// LeastBound returns the least max_wrong_per_million that the policy of a stage sets, or 0 if none does.
// In the spec that a client sends, this is the bound that it requests.
func LeastBound(spec *eventv1.PipelineSpec) uint32 {
	least := uint32(0)
	for _, stage := range spec.GetStages() {
		if n := stage.GetPolicy().GetMaxWrongPerMillion(); n > 0 && (least == 0 || n < least) {
			least = n
		}
	}
	return least
}
