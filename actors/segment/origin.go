package segment

import (
	"cmp"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file links the copies of a segment, which are ringers and the referee's checks, to the work that they come
// from. A copy has no tenant, and its state may be one that no other job holds, so its content does not show that.

const labelKey = "origin"

// OriginLabels returns the labels for a copy of a job. There are none unless that job is a segment.
func OriginLabels(original *eventv1.JobSpec) []*eventv1.Label {
	if original.GetSegment() == nil {
		return nil
	}
	return []*eventv1.Label{{Key: labelKey, Value: cmp.Or(original.Pipeline, original.Segment.Job)}}
}

// OriginOf returns the pipeline or the single job whose segment a job copies, or "" if it is no such copy.
func OriginOf(spec *eventv1.JobSpec) string {
	for _, label := range spec.GetLabels() {
		if spec.Tenant == "" && label.GetKey() == labelKey && events.CheckEntityID(label.Value) == nil {
			return label.Value
		}
	}
	return ""
}
