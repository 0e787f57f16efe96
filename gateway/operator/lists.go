package operator

import (
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxSearch is the maximum length of a worker search, which is the length of a key in hexadecimal.
const maxSearch = 64

// statesOf merges a request's single-state and multi-state filters. It rejects unknown states.
func statesOf[S ~int32](one S, more []S, names map[int32]string) ([]S, error) {
	if one != 0 {
		more = append(more, one)
	}
	for _, s := range more {
		if s == 0 || names[int32(s)] == "" {
			return nil, invalidField("states", "unknown value")
		}
	}
	slices.Sort(more)
	return slices.Compact(more), nil
}

// filterOf returns a filter that matches only v, or an empty filter, which matches everything, if v
// is zero.
func filterOf[T comparable](v T) []T {
	var none T
	if v == none {
		return nil
	}
	return []T{v}
}

// timeBound converts microseconds since the Unix epoch to a time. 0 becomes the zero time, which
// means no bound.
func timeBound(us int64) time.Time {
	if us == 0 {
		return time.Time{}
	}
	return time.UnixMicro(us)
}

// checkTimes rejects a time range that is negative or empty.
func checkTimes(fromUs, untilUs int64) error {
	switch {
	case fromUs < 0 || untilUs < 0:
		return invalidField("from_us", "times must not be negative")
	case untilUs != 0 && untilUs <= fromUs:
		return invalidField("until_us", "must be after from_us")
	}
	return nil
}

// jobQuery validates the filters of a ListJobs request and converts them to a query.
func (c *caller) jobQuery(req *operatorv1.ListJobsRequest) (q readmodel.JobQuery, err error) {
	q = readmodel.JobQuery{
		Kinds:    filterOf(req.Kind),
		Pipeline: req.Pipeline,
		Module:   req.Module,
		Worker:   req.Worker,
		Since:    timeBound(req.FromUs),
		Until:    timeBound(req.UntilUs),
	}
	q.Tenants, err = c.tenantFilter(req.Tenant)
	if err != nil {
		return q, err
	}
	q.States, err = statesOf(req.State, req.States, operatorv1.JobState_name)
	if err != nil {
		return q, err
	}
	switch {
	case eventv1.JobKind_name[int32(req.Kind)] == "":
		return q, invalidField("kind", "unknown value")
	case len(q.Module) != 0 && len(q.Module) != 32:
		return q, invalidField("module", "must be the 32-byte SHA-256 hash of a module")
	case len(q.Worker) != 0 && len(q.Worker) != 32:
		return q, invalidField("worker", "must be 32 bytes long")
	}
	if q.Pipeline != "" {
		if err := events.CheckEntityID(q.Pipeline); err != nil {
			return q, err
		}
	}
	return q, checkTimes(req.FromUs, req.UntilUs)
}
