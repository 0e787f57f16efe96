package holdings

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Plan is what remains to be done for a deletion.
type Plan struct {
	Pipelines, Jobs []Work
	Claims          []Claim
	// Erase lists the blobs that nothing holds once the work is deleted and the claims are released.
	// They are in the order in which they were stored, so that each round of erasure copies few of the log's files.
	// Manifests come last, because rebuilding the index needs them until their chunks are erased.
	Erase [][32]byte
	// Unheld is the part of Erase that can be erased before the rest of the plan is carried out.
	Unheld [][32]byte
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
	return x.PlanWithout(ctx, r, nil)
}

// PlanWithout is like Plan, but leaves out the jobs, pipelines and claims of the given entities, and all that depends
// on their deletion.
func (x *Index) PlanWithout(
	ctx context.Context, r *eventv1.DeletionRequested, skipped map[actors.Address]bool,
) (plan Plan, err error) {
	err = x.view(ctx, func(s state) {
		p := planner{state: s, request: r, plan: Plan{Totals: new(eventv1.DeletionTotals)}, effects: map[string]*effect{}}
		p.skipped = skipped
		if r.Number != 0 {
			p.selectObsolete()
		}
		if !deletion.IsCleanup(r) {
			p.resume()
			p.selectWork()
			p.selectCopies()
			p.selectClaims()
		}
		p.listErasures()
		p.total()
		plan = p.plan
	})
	return plan, err
}

// A planner works out the effect of a deletion without changing the state. It reads only the rows of what is
// deleted, except that the deletion of a whole tenant scans all work and blobs.
type planner struct {
	state
	request *eventv1.DeletionRequested
	skipped map[actors.Address]bool
	plan    Plan
	effects map[string]*effect // by sum
}

// An effect is what the plan does to a blob.
type effect struct {
	blob     *blob  // its row; nil until it is needed
	refs     uint64 // the references that the plan removes; 0 if the deletion has removed them already
	holdings []reduction
}

// A reduction counts the references that the plan removes from a tenant's holding.
type reduction struct {
	tenant       string
	work, claims uint64
	size         uint64 // of the blob, if the deletion has released it already
}

func (p *planner) effectOn(sum string) *effect {
	if p.effects[sum] == nil {
		p.effects[sum] = new(effect)
	}
	return p.effects[sum]
}

// reductionOf returns nil unless the deletion touches this holding.
func (p *planner) reductionOf(tenant, sum string) *reduction {
	if e := p.effects[sum]; e != nil {
		for i := range e.holdings {
			if e.holdings[i].tenant == tenant {
				return &e.holdings[i]
			}
		}
	}
	return nil
}

func (p *planner) touch(tenant, sum string) *reduction {
	if r := p.reductionOf(tenant, sum); r != nil {
		return r
	}
	e := p.effectOn(sum)
	e.holdings = append(e.holdings, reduction{tenant: tenant})
	return &e.holdings[len(e.holdings)-1]
}

// affected yields the blobs that the plan affects so far, with their rows. It sorts them, because rows are read
// much faster in the order of their keys.
func (p *planner) affected(yield func(string, *effect) bool) {
	for _, sum := range slices.Sorted(maps.Keys(p.effects)) {
		e := p.effects[sum]
		if e.blob == nil {
			e.blob = new(p.blob(sum))
		}
		if !yield(sum, e) {
			return
		}
	}
}

// selectObsolete adds the blobs and the parts that every deletion removes.
func (p *planner) selectObsolete() {
	for sum := range p.Scan(unheldRows) {
		p.effectOn(sum)
	}
	for id := range p.Scan(obsoleteRows) {
		j, _ := p.job(id)
		p.dropJob(id, j)
	}
}

// resume adds what the running deletion has done already, and the jobs of the pipelines that it has deleted.
func (p *planner) resume() {
	if p.request.Number == 0 {
		return
	}
	for key, value := range p.Scan(releasedRows) {
		var size amount
		p.Fail(decode(value, &size))
		sum, tenant := p.cut(key, sha256.Size)
		p.touch(tenant, sum).size = size.bytes
	}
	done := p.progress()
	p.plan.Totals.Jobs = done.jobs
	p.plan.Totals.Pipelines = done.pipelines
	for id := range p.Scan(leftoverRows) {
		p.dropJobsOf(id)
	}
}

// predates reports whether something of this epoch existed when the deletion was requested.
func (p *planner) predates(epoch uint64) bool {
	number := cmp.Or(p.request.Retries, p.request.Number)
	if p.request.Scope == eventv1.DeletionScope_DELETION_SCOPE_RETENTION { // Its retry also covers later uploads.
		number = p.request.Number
	}
	return number == 0 || epoch < number
}

func (p *planner) selectWork() {
	switch r := p.request; r.Scope {
	case eventv1.DeletionScope_DELETION_SCOPE_JOB:
		p.selectJob(r.Work)
	case eventv1.DeletionScope_DELETION_SCOPE_PIPELINE:
		p.selectPipeline(r.Work)
	case eventv1.DeletionScope_DELETION_SCOPE_RETENTION:
		for _, key := range p.before(endedRows, r.Tenant, r.BeforeUs) {
			if prefix, id := p.cut(key, len(jobRows)); prefix == jobRows {
				p.selectJob(id)
			} else {
				p.selectPipeline(id)
			}
		}
	case eventv1.DeletionScope_DELETION_SCOPE_TENANT:
		p.selectWorkOfTenant()
	}
}

func (p *planner) selectWorkOfTenant() {
	covers := func(w work) bool { return w.tenant != "" && w.tenant == p.request.Tenant && p.predates(w.epoch) }
	for id, value := range p.Scan(pipelineRows) {
		var w pipeline
		p.Fail(decode(value, &w))
		if covers(w.work) {
			p.selectPipeline(id)
		}
	}
	for id, value := range p.Scan(jobRows) {
		var j job
		p.Fail(decode(value, &j))
		if covers(j.work) && j.pipeline == "" {
			p.selectJob(id)
		}
	}
}

func (p *planner) staysOpen(w work) bool { return w.endedUs == 0 && !p.request.Cancel }

func (p *planner) selectJob(id string) {
	switch j, _ := p.job(id); {
	case j.tenant == "" || j.pipeline != "" || j.isPart():
	case p.staysOpen(j.work):
		p.plan.Totals.Open++
	default:
		p.dropJob(id, j)
	}
}

func (p *planner) selectPipeline(id string) {
	switch w, found := p.pipeline(id); {
	case !found || w.deleted || p.skipped[actors.PipelineAddress(id)]:
	case p.staysOpen(w.work):
		p.plan.Totals.Open++
	default:
		p.plan.Pipelines = append(p.plan.Pipelines, Work{ID: id, Open: w.endedUs == 0})
		p.plan.Totals.Pipelines++
		for _, sum := range p.Scan(pipelineBlobRows + id) {
			p.drop(w.tenant, sum)
		}
		p.previewParts(id)
		p.dropJobsOf(id)
	}
}

func (p *planner) dropJobsOf(pipeline string) {
	for id := range p.Scan(pipelineJobRows + pipeline) {
		if j, _ := p.job(id); j.tenant != "" && !(j.isPart() && p.has(obsoleteRows+id)) {
			p.dropJob(id, j)
		}
	}
}

func (p *planner) dropJob(id string, j job) {
	if p.skipped[actors.JobAddress(id)] {
		return
	}
	p.plan.Jobs = append(p.plan.Jobs, Work{ID: id, Open: j.endedUs == 0})
	if j.tenant != "" && !j.isPart() {
		p.plan.Totals.Jobs++
	}
	if j.role == chainRole {
		for sum := range p.Scan(stateRows + id) {
			p.drop(j.tenant, sum)
		}
		p.previewParts(id)
	}
	for _, sum := range j.blobs {
		p.drop(j.tenant, sum)
	}
	for _, sum := range j.unverified {
		p.effectOn(sum).refs++
	}
}

// previewParts adds the parts and the unneeded states of an owner to the plan of a new deletion. A running one finds
// them once the owner is deleted, so that the segments stay intact if the owner refuses.
func (p *planner) previewParts(owner string) {
	if p.request.Number != 0 {
		return
	}
	for id := range p.Scan(partRows + owner) {
		j, _ := p.job(id)
		p.dropJob(id, j)
	}
	for sum := range p.Scan(unneededRows + owner) {
		p.effectOn(sum).refs++
	}
}

func (p *planner) drop(tenant, sum string) {
	p.touch(tenant, sum).work++
	p.effectOn(sum).refs++
}

// selectCopies adds the ringers and checks that hold content of the deleted work which no remaining
// work of a tenant holds. They do not record their original. Sharing content with deleted work is not
// enough, or a worker could cancel its own test by submitting and deleting a job with the same input.
func (p *planner) selectCopies() {
	var copies []string
	for sum, e := range p.affected {
		if e.blob.copies > 0 && sum != emptySum && p.reductionOf(p.request.Tenant, sum) != nil && e.abandons() {
			copies = append(copies, p.keys(blobRows+sum+copyInfix)...)
		}
	}
	slices.Sort(copies)
	for _, id := range slices.Compact(copies) {
		j, _ := p.job(id)
		p.dropJob(id, j)
	}
}

// abandons reports whether no work of a tenant holds the blob afterwards.
func (e *effect) abandons() bool {
	var removed uint64
	for _, r := range e.holdings {
		if r.tenant != "" {
			removed += r.work
		}
	}
	return removed == e.blob.work
}

// staysInUse reports whether work that stays has this holding.
func (p *planner) staysInUse(tenant, sum string) bool {
	work := p.holding(tenant, sum).work
	if r := p.reductionOf(tenant, sum); r != nil {
		return work > r.work
	}
	return work > 0
}

// claimCandidates returns the blobs on which the tenant may have a claim that is to be released.
func (p *planner) claimCandidates() (sums []string) {
	for sum, e := range p.affected {
		if e.blob.refs > e.refs {
			sums = append(sums, sum)
		}
		sums = append(sums, e.blob.sources...)
	}
	switch r := p.request; r.Scope {
	case eventv1.DeletionScope_DELETION_SCOPE_RETENTION:
		for _, key := range p.before(unusedRows, r.Tenant, r.BeforeUs) {
			sum, _ := p.cut(key, sha256.Size)
			sums = append(sums, sum)
		}
	case eventv1.DeletionScope_DELETION_SCOPE_TENANT:
		for key := range p.Scan(blobRows) {
			if sum, rest := p.cut(key, sha256.Size); rest == holdingInfix+r.Tenant {
				sums = append(sums, sum)
			}
		}
	}
	slices.Sort(sums)
	return slices.Compact(sums)
}

// selectClaims adds the tenant's uploads that only the deleted work used, or that the scope covers.
func (p *planner) selectClaims() {
	tenant := p.request.Tenant
	for _, sum := range p.claimCandidates() {
		for _, c := range p.holding(tenant, sum).claims {
			if p.releases(sum, c) {
				p.plan.Claims = append(p.plan.Claims, Claim{Owner: c.owner, Sum: array(sum)})
			}
		}
	}
	for _, c := range p.plan.Claims {
		p.touch(tenant, string(c.Sum[:])).claims++
		p.effectOn(string(c.Sum[:])).refs++
	}
}

func (p *planner) releases(sum string, c claim) bool {
	if c.owner == everyone || !p.predates(c.epoch) {
		return false
	}
	if p.skipped[actors.Address{Room: actors.ContentType, ID: hex.EncodeToString([]byte(sum))}] {
		return false
	}
	r := p.request
	module := p.blob(sum).module
	touched := p.reductionOf(r.Tenant, sum) != nil || p.reductionOf(r.Tenant, module) != nil
	expired := r.Scope == eventv1.DeletionScope_DELETION_SCOPE_RETENTION && c.atUs < r.BeforeUs
	// The upload of a token with several tenants may be meant for one of the others.
	covered := r.Scope == eventv1.DeletionScope_DELETION_SCOPE_TENANT && c.owner == r.Tenant
	return covered || (touched || expired) && !c.used(sum, module, p.staysInUse)
}

func (e *effect) erases(sum string) bool {
	return e.refs == e.blob.refs && (e.refs > 0 || e.blob.unheld) && sum != emptySum
}

func (p *planner) listErasures() {
	type erasure struct {
		sum  string
		blob *blob
	}
	var all []erasure
	for sum, e := range p.affected {
		if e.erases(sum) {
			all = append(all, erasure{sum: sum, blob: e.blob})
		}
	}
	slices.SortFunc(all, func(a, b erasure) int {
		return cmp.Or(a.blob.firstUse.compare(b.blob.firstUse), cmp.Compare(a.sum, b.sum))
	})
	var manifests [][32]byte
	var sources []string
	for _, e := range all {
		sources = append(sources, e.blob.sources...)
		if e.blob.unheld && !e.blob.manifest && len(e.blob.sources) == 0 { // A module leads to the claims on its sources.
			p.plan.Unheld = append(p.plan.Unheld, array(e.sum))
		}
		if e.blob.manifest {
			manifests = append(manifests, array(e.sum))
		} else {
			p.plan.Erase = append(p.plan.Erase, array(e.sum))
		}
	}
	p.plan.Erase = append(p.plan.Erase, manifests...)
	for _, source := range sources { // A later round erases a module's source, so it counts only for the totals.
		p.effectOn(source).refs++
	}
}

func (p *planner) total() {
	t := p.plan.Totals
	for sum, e := range p.affected {
		if e.erases(sum) {
			t.ErasedBlobs++
			t.ErasedBytes += e.blob.size
		}
		removed := p.reductionOf(p.request.Tenant, sum)
		if removed == nil || removed.size == 0 && e.blob.size == 0 {
			continue
		}
		size := cmp.Or(removed.size, e.blob.size)
		kept := e.blob.refs > e.refs
		if kept {
			t.KeptBlobs++
			t.KeptBytes += size
		}
		if !kept || removed.empties(p.holding(removed.tenant, sum)) {
			t.ReleasedBlobs++
			t.ReleasedBytes += size
		}
	}
}

func (r *reduction) empties(h holding) bool {
	return h.work == r.work && uint64(len(h.claims)) == r.claims
}
