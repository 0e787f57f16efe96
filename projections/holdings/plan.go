package holdings

import (
	"context"
	"maps"
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Plan is what remains to be done for a deletion.
type Plan struct {
	Pipelines, Jobs []Work
	Claims          []Claim
	// Erase lists the blobs that nothing holds once the work is deleted and the claims are released.
	// Manifests come last, because rebuilding the index needs them until their chunks are erased.
	Erase [][32]byte
	// Totals covers the whole deletion, except that it counts only the blobs that are still to be erased.
	Totals *eventv1.DeletionTotals
}

// Work is a job or a pipeline whose content is to be deleted.
type Work struct {
	ID   string
	Open bool // it must be cancelled first
}

// A Claim is an upload that is to be released.
type Claim struct {
	Owner string
	Sum   [32]byte
}

// Plan returns the plan for the running deletion or, if the request has no number, for a new one.
func (x *Index) Plan(ctx context.Context, r *eventv1.DeletionRequested) (plan Plan, err error) {
	err = x.read(ctx, func(s *state) {
		p := planner{
			state: s, request: r, tenant: s.tenantIDs[r.Tenant], plan: Plan{Totals: new(eventv1.DeletionTotals)},
			touched: map[holding]counts{}, dropped: map[blobID]uint32{},
		}
		if r.Number != 0 {
			p.resume()
		}
		p.selectWork()
		p.selectCopies()
		p.resolve(p.selectClaims())
		p.total()
		plan = p.plan
	})
	return plan, err
}

// Oldest returns, for each tenant, the earliest time at which its work ended or an upload that it
// does not use was made, in microseconds since the Unix epoch.
func (x *Index) Oldest(ctx context.Context) (map[string]int64, error) {
	byName := map[string]int64{}
	err := x.read(ctx, func(s *state) {
		oldest := make([]int64, len(s.storedBytes))
		note := func(t tenantID, atUs int64) {
			if atUs != 0 && (oldest[t] == 0 || atUs < oldest[t]) {
				oldest[t] = atUs
			}
		}
		for _, p := range s.pipelines {
			if !p.deleted {
				note(p.tenant, p.endedUs)
			}
		}
		for _, j := range s.jobs {
			if j.pipeline == 0 {
				note(j.tenant, j.endedUs)
			}
		}
		unchanged := planner{state: s}
		for key, c := range s.claims {
			if !unchanged.used(key) {
				for _, t := range s.owners[key.owner].tenants {
					note(t, c.atUs)
				}
			}
		}
		for name, t := range s.tenantIDs {
			if oldest[t] != 0 {
				byName[name] = oldest[t]
			}
		}
	})
	return byName, err
}

// A planner works out the effect of a deletion without changing the state.
type planner struct {
	*state
	request *eventv1.DeletionRequested
	tenant  tenantID
	plan    Plan

	touched map[holding]counts // the references that the plan removes; zero if the deletion has removed them already
	dropped map[blobID]uint32  // the same, by blob
}

// resume adds what the running deletion has done already.
func (p *planner) resume() {
	for h := range p.released {
		p.touched[h], p.dropped[h.blob] = counts{}, 0
	}
	for b := range p.unheld {
		p.dropped[b] = 0
	}
	p.plan.Totals.Jobs, p.plan.Totals.Pipelines = p.deletedJobs, p.deletedPipelines
}

// predates reports whether something of this epoch existed when the deletion was requested.
func (p *planner) predates(epoch uint32) bool {
	return p.request.Number == 0 || uint64(epoch) < p.request.Number
}

// selects reports whether work is to be deleted. named says that the request has its ID.
func (p *planner) selects(w *work, named bool) bool {
	covered, ofTenant := named, p.tenant != 0 && w.tenant == p.tenant
	switch p.request.Scope {
	case eventv1.DeletionScope_DELETION_SCOPE_TENANT:
		covered = ofTenant && p.predates(w.epoch)
	case eventv1.DeletionScope_DELETION_SCOPE_RETENTION:
		covered = ofTenant && w.endedUs != 0 && w.endedUs < p.request.BeforeUs
	}
	if covered && w.endedUs == 0 && !p.request.Cancel {
		p.plan.Totals.Open++
		return false
	}
	return covered
}

func (p *planner) selectWork() {
	scope := p.request.Scope
	gone := make([]bool, len(p.pipelines))
	for i := 1; i < len(p.pipelines); i++ {
		switch w := &p.pipelines[i]; {
		case w.deleted:
			gone[i] = p.request.Number != 0
		case p.selects(&w.work, scope == eventv1.DeletionScope_DELETION_SCOPE_PIPELINE && w.id == p.request.Work):
			gone[i] = true
			p.plan.Pipelines = append(p.plan.Pipelines, p.drop(w.id, &w.work))
			p.plan.Totals.Pipelines++
		}
	}
	for key, j := range p.jobs {
		named := scope == eventv1.DeletionScope_DELETION_SCOPE_JOB && string(key[:]) == p.request.Work
		if j.tenant != 0 && (gone[j.pipeline] || j.pipeline == 0 && p.selects(&j.work, named)) {
			p.plan.Jobs = append(p.plan.Jobs, p.drop(string(key[:]), &j.work))
			for _, b := range p.unverified[key] {
				p.dropped[b]++
			}
			p.plan.Totals.Jobs++
		}
	}
}

// selectCopies adds the ringers and checks that hold content of the deleted work which no remaining
// work of a tenant holds. They do not record their original. Sharing content with deleted work is not
// enough, or a worker could cancel its own test by submitting and deleting a job with the same input.
func (p *planner) selectCopies() {
	abandoned := map[blobID]bool{}
	for h := range p.touched {
		if h.tenant == p.tenant && h.blob != p.blobIDs[emptySum] {
			abandoned[h.blob] = true
		}
	}
	if len(abandoned) == 0 {
		return
	}
	for h := range p.held {
		if abandoned[h.blob] && p.staysInUse(h) {
			delete(abandoned, h.blob)
		}
	}
	for key, j := range p.jobs {
		if j.tenant == 0 && slices.ContainsFunc(j.blobs, func(b blobID) bool { return abandoned[b] }) {
			p.plan.Jobs = append(p.plan.Jobs, p.drop(string(key[:]), &j.work))
		}
	}
}

func (p *planner) drop(id string, w *work) Work {
	for _, b := range w.blobs {
		c := p.touched[holding{w.tenant, b}]
		c.work++
		p.touched[holding{w.tenant, b}] = c
		p.dropped[b]++
	}
	return Work{ID: id, Open: w.endedUs == 0}
}

// staysInUse reports whether work that stays has this holding.
func (p *planner) staysInUse(h holding) bool { return p.held[h].work > p.touched[h].work }

// used reports whether work that stays, of one of a claim's tenants, holds its blob or the module
// whose source that is.
func (p *planner) used(key claimKey) bool {
	return slices.ContainsFunc(p.owners[key.owner].tenants, func(t tenantID) bool {
		return p.staysInUse(holding{t, key.blob}) || p.staysInUse(holding{t, p.modules[key.blob]})
	})
}

// selectClaims returns the tenant's uploads that only the deleted work used, or that the scope covers.
func (p *planner) selectClaims() (selected []claimKey) {
	for key, c := range p.claims {
		tenants := p.owners[key.owner].tenants
		if !slices.Contains(tenants, p.tenant) || !p.predates(c.epoch) {
			continue
		}
		_, touched := p.touched[holding{p.tenant, key.blob}]
		_, moduleTouched := p.touched[holding{p.tenant, p.modules[key.blob]}]
		expired := p.request.Scope == eventv1.DeletionScope_DELETION_SCOPE_RETENTION && c.atUs < p.request.BeforeUs
		// The upload of a token with several tenants may be meant for one of the others.
		covered := p.request.Scope == eventv1.DeletionScope_DELETION_SCOPE_TENANT && len(tenants) == 1
		if covered || (touched || moduleTouched || expired) && !p.used(key) {
			selected = append(selected, key)
		}
	}
	for _, key := range selected {
		p.dropped[key.blob]++
		n := p.touched[holding{p.tenant, key.blob}]
		n.claims++
		p.touched[holding{p.tenant, key.blob}] = n
	}
	return selected
}

func (p *planner) erases(b blobID) bool {
	n, ok := p.dropped[b]
	return ok && n == p.blobs[b].refs && (n > 0 || p.unheld[b]) && b != p.blobIDs[emptySum]
}

// resolve lists the claims and the blobs by hash. The index has no table from IDs to hashes, so it
// looks at every blob.
func (p *planner) resolve(claims []claimKey) {
	if len(p.dropped) == 0 {
		return
	}
	sums := make(map[blobID][32]byte, len(p.dropped))
	var manifests [][32]byte
	for sum, b := range p.blobIDs {
		if _, ok := p.dropped[b]; !ok {
			continue
		}
		switch sums[b] = sum; {
		case !p.erases(b):
		case p.blobs[b].manifest:
			manifests = append(manifests, sum)
		default:
			p.plan.Erase = append(p.plan.Erase, sum)
		}
	}
	p.plan.Erase = append(p.plan.Erase, manifests...)
	for _, key := range claims {
		p.plan.Claims = append(p.plan.Claims, Claim{p.owners[key.owner].name, sums[key.blob]})
	}
}

func (p *planner) total() {
	for _, b := range slices.Collect(maps.Keys(p.dropped)) {
		if p.erases(b) { // A later round erases a module's source.
			for _, source := range p.sources[b] {
				p.dropped[source]++
			}
		}
	}
	t := p.plan.Totals
	for b := range p.dropped {
		if p.erases(b) {
			t.ErasedBlobs, t.ErasedBytes = t.ErasedBlobs+1, t.ErasedBytes+uint64(p.blobs[b].size)
		}
	}
	for h, removed := range p.touched {
		size := uint64(p.blobs[h.blob].size)
		if h.tenant != p.tenant || size == 0 {
			continue
		}
		if p.held[h] == removed {
			t.ReleasedBlobs, t.ReleasedBytes = t.ReleasedBlobs+1, t.ReleasedBytes+size
		}
		if p.blobs[h.blob].refs > p.dropped[h.blob] {
			t.KeptBlobs, t.KeptBytes = t.KeptBlobs+1, t.KeptBytes+size
		}
	}
}
