package dashboard

import (
	"context"
	"errors"

	"github.com/shardy-network/orchestrator/actors/secrecy"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// seesContent reports whether the viewer may see inputs and outputs. As in the API, operators and
// admins may, and so may viewers who are restricted to tenants. Viewers with only RoleViewer and no
// such restriction may not.
func (v Viewer) seesContent() bool {
	return v.Role >= RoleOperator || v.Role >= RoleViewer && v.Tenants != nil
}

// seesJob reports whether the viewer may see a job. Ringers, the jobs that test workers, are
// visible only to viewers without a tenant restriction.
func (v Viewer) seesJob(tenant string, kind eventv1.JobKind) bool {
	return v.Sees(tenant) && (v.Tenants == nil || kind != eventv1.JobKind_JOB_KIND_LITE_TEST)
}

// redactor removes from records the data that the viewer must not see, following the API's rules.
// Admins without a tenant restriction see everything but the hashes of tokens. Other viewers see neither the results of an
// undecided job nor the known answer of an open ringer. Standard error is hidden like other content.
type redactor struct {
	viewer  Viewer
	decided func(job string) bool
	cache   map[string]bool
}

// newRedactor returns a redactor that looks up in the read model whether a job is decided, at most
// once per job.
func newRedactor(ctx context.Context, model *readmodel.Model, v Viewer) *redactor {
	return &redactor{viewer: v, cache: map[string]bool{}, decided: func(id string) bool {
		j, err := model.Job(ctx, id)
		if errors.Is(err, readmodel.ErrNotFound) {
			return false
		}
		return err == nil && secrecy.Ends(j.State)
	}}
}

// newJobRedactor returns a redactor for the records of one job whose state is already known.
func newJobRedactor(v Viewer, job string, state operatorv1.JobState) *redactor {
	return &redactor{viewer: v, cache: map[string]bool{job: secrecy.Ends(state)}, decided: func(string) bool { return false }}
}

// redact removes hidden data from d and reports whether it removed any. It modifies d, which must
// not be shared with other viewers. A record that could not be decoded may contain hidden data, so
// its bytes are removed as well.
func (x *redactor) redact(d *decodedRecord) bool {
	if secrecy.CutTokenHashes(d.Fact, d.Env) {
		d.Data, d.Meta = nil, nil
		return true
	}
	if x.viewer.Role >= RoleAdmin && x.viewer.Tenants == nil {
		return false
	}
	if d.Fact == nil || d.Env == nil {
		d.Data, d.Meta = nil, nil
		return true
	}
	if command := d.Env.GetCommand(); secrecy.Holds(d.Fact, command) && !x.isDecided(secrecy.JobOf(d.Stream)) {
		secrecy.Cut(d.Fact, command)
	} else if x.viewer.seesContent() || !secrecy.CutStderr(d.Fact, command) {
		return false
	}
	d.Data, d.Meta = nil, nil // the raw bytes contain the hidden data too
	return true
}

func (x *redactor) isDecided(job string) bool {
	if job == "" {
		return false
	}
	known, ok := x.cache[job]
	if !ok {
		known = x.decided(job)
		x.cache[job] = known
	}
	return known
}
