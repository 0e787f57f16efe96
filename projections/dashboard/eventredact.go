package dashboard

import (
	"context"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/secrecy"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// redactor applies [access.Principal.Redact] to the records of one page.
type redactor struct {
	viewer  Viewer
	isFinal func(job string) bool
}

// newRedactor returns a redactor that looks up in the read model whether a job is decided, at most
// once per job. If that fails, the job counts as open.
func newRedactor(ctx context.Context, model *readmodel.Model, v Viewer) *redactor {
	cache := map[string]bool{}
	return &redactor{viewer: v, isFinal: func(id string) bool {
		final, ok := cache[id]
		if !ok {
			j, err := model.Job(ctx, id)
			final = err == nil && secrecy.Ends(j.State)
			cache[id] = final
		}
		return final
	}}
}

// newJobRedactor returns a redactor for the records of one job whose state is already known.
func newJobRedactor(v Viewer, job string, state operatorv1.JobState) *redactor {
	return &redactor{viewer: v, isFinal: func(id string) bool { return id == job && secrecy.Ends(state) }}
}

// redact removes hidden data from d and reports whether it removed any. It modifies d, which must
// not be shared with other viewers.
func (x *redactor) redact(d *decodedRecord) bool {
	record := access.Record{Stream: d.Stream, Fact: d.Fact, Envelope: d.Env}
	isFinal := func(job string) (bool, error) { return x.isFinal(job), nil }
	hidden, _ := x.viewer.principal().Redact(record, isFinal) // Its only error would be that of isFinal.
	if hidden {
		d.Data = nil
		d.Meta = nil
	}
	return hidden
}
