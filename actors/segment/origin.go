package segment

import (
	"cmp"
	"strconv"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file links the copies of a segment, which are ringers and the referee's checks, to the work that they come
// from. A copy has no tenant, and its state may be one that no other job holds, so its content does not show that.

const (
	labelKey        = "origin"
	saveIntervalKey = "save-interval"
)

// OriginLabels returns the labels for a copy of a job. There are none unless that job is a segment.
func OriginLabels(original *eventv1.JobSpec) []*eventv1.Label {
	if original.GetSegment() == nil {
		return nil
	}
	labels := []*eventv1.Label{{Key: labelKey, Value: cmp.Or(original.Pipeline, original.Segment.Job)}}
	if fuel := original.Segment.SaveIntervalFuel; fuel > 0 {
		labels = append(labels, &eventv1.Label{Key: saveIntervalKey, Value: strconv.FormatUint(fuel, 10)})
	}
	return labels
}

// SaveIntervalOf returns the SegmentOf.save_interval_fuel of a segment or its copy, or 0. A worker receives it with
// either, and could otherwise recognise a ringer.
func SaveIntervalOf(spec *eventv1.JobSpec) uint64 {
	for _, label := range spec.GetLabels() {
		if spec.Tenant == "" && label.GetKey() == saveIntervalKey {
			fuel, _ := strconv.ParseUint(label.Value, 10, 64)
			return fuel
		}
	}
	return spec.GetSegment().GetSaveIntervalFuel()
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
