package operator

import (
	"context"
	"slices"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const maxReasons = 16 // reasons in one filter

// deadLetterFilter is a validated DeadLetterFilter.
type deadLetterFilter struct {
	reasons  []eventv1.DeadLetterReason // sorted; empty matches any reason
	tenants  []string                   // nil matches all tenants
	pipeline string
	kind     eventv1.JobKind
	module   []byte
	from     int64
	until    int64 // 0 means no upper bound
}

// parseDeadLetterFilter validates a filter. It rejects filters that can match nothing and filters
// for a tenant that the caller may not access.
func (c *caller) parseDeadLetterFilter(f *operatorv1.DeadLetterFilter) (deadLetterFilter, error) {
	x := deadLetterFilter{
		pipeline: f.GetPipeline(), kind: f.GetKind(), module: f.GetModule(), from: f.GetFromUs(), until: f.GetUntilUs(),
	}
	for _, r := range f.GetReasons() {
		if r == 0 || eventv1.DeadLetterReason_name[int32(r)] == "" {
			return x, invalidField("filter.reasons", "unknown value")
		}
		x.reasons = append(x.reasons, r)
	}
	if len(x.reasons) > maxReasons {
		return x, invalidField("filter.reasons", "has too many entries")
	}
	slices.Sort(x.reasons)
	x.reasons = slices.Compact(x.reasons)
	if x.pipeline != "" {
		if err := events.CheckEntityID(x.pipeline); err != nil {
			return x, err
		}
	}
	switch {
	case eventv1.JobKind_name[int32(x.kind)] == "":
		return x, invalidField("filter.kind", "unknown value")
	case len(x.module) != 0 && len(x.module) != 32:
		return x, invalidField("filter.module", "must be the 32-byte SHA-256 hash of a module")
	case x.from < 0 || x.until < 0:
		return x, invalidField("filter.from_us", "times must not be negative")
	case x.until != 0 && x.until <= x.from:
		return x, invalidField("filter.until_us", "must be after from_us")
	}
	var err error
	x.tenants, err = c.tenantFilter(f.GetTenant())
	return x, err
}

// openPage parses a page token for the list with this filter.
func (f *deadLetterFilter) openPage(size uint32, token string) (cursor, readmodel.Page, error) {
	return openPage(size, token, "dead letters", f.reasons, f.tenants, f.pipeline, f.kind, f.module, f.from, f.until)
}

// ListDeadLetters lists dead letters, newest first.
func (svc *deadLetterService) ListDeadLetters(
	ctx context.Context, req *operatorv1.ListDeadLettersRequest,
) (*operatorv1.ListDeadLettersResponse, error) {
	f, err := callerOf(ctx).parseDeadLetterFilter(req.Filter)
	if err != nil {
		return nil, err
	}
	cursor, page, err := f.openPage(req.PageSize, req.PageToken)
	if err != nil {
		return nil, err
	}
	rows, next, err := svc.catalogue.DeadLetters(ctx, f.query(page))
	if err != nil {
		return nil, err
	}
	res := &operatorv1.ListDeadLettersResponse{DeadLetters: rows, NextPageToken: cursor.token(next)}
	if req.Counts && svc.counts != nil {
		res.Counts, err = svc.counts.CountDeadLetters(ctx, f.query(readmodel.Page{}))
	}
	return res, err
}

// query returns the catalogue query for one page of this filter.
func (f *deadLetterFilter) query(page readmodel.Page) readmodel.DeadLetterQuery {
	return readmodel.DeadLetterQuery{
		Page: page, Reasons: f.reasons, Kinds: filterOf(f.kind), Tenants: f.tenants, Pipeline: f.pipeline, Module: f.module,
		Since: timeBound(f.from), Until: timeBound(f.until),
	}
}
