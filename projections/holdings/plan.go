package holdings

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Plan is what remains to be done for a deletion.
type Plan struct {
	Pipelines, Jobs []Work
	Claims          []Claim
	// Erase lists the blobs that nothing holds once the work is deleted and the claims are released, in the order of
	// [Index.Unheld].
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

// Plan returns the plan for the running deletion or, if the request has no number, for a new one. Its memory grows
// with the deletion, unlike that of [Index.Totals] and [Index.Releases].
func (x *Index) Plan(ctx context.Context, r *eventv1.DeletionRequested) (plan Plan, err error) {
	return x.PlanWithout(ctx, r, nil)
}

// PlanWithout is like Plan, but leaves out the jobs, pipelines and claims of the given entities, and all that depends
// on their deletion.
func (x *Index) PlanWithout(
	ctx context.Context, r *eventv1.DeletionRequested, skipped map[actors.Address]bool,
) (plan Plan, err error) {
	err = x.view(ctx, func(s state) {
		p := planner{selection: selection{state: s, request: r, skipped: skipped}, lists: true, limit: x.maxEffects}
		plan = p.run()
	})
	return plan, err
}

// Totals returns only the totals of [Index.Plan].
func (x *Index) Totals(ctx context.Context, r *eventv1.DeletionRequested) (totals *eventv1.DeletionTotals, err error) {
	err = x.view(ctx, func(s state) {
		p := planner{selection: selection{state: s, request: r}, limit: x.maxEffects}
		totals = p.run().Totals
	})
	return totals, err
}

// Open returns the number of jobs and pipelines that a deletion leaves alone because they are open.
func (x *Index) Open(ctx context.Context, r *eventv1.DeletionRequested) (open uint64, err error) {
	err = x.view(ctx, func(s state) {
		open = 0
		covered := selection{state: s, request: r}
		for _, root := range covered.roots()("") {
			if covered.staysOpen(root) {
				open++
			}
		}
	})
	return open, err
}

// A planner works out the effect of a deletion without changing the state.
//
// It visits the affected blobs in the order of their hashes, and forgets each one at once. Only copies and the sources
// of modules make one blob depend on another. If a visit finds a new one of these, the planner begins again.
type planner struct {
	selection
	lists bool // whether the plan gets more than its totals
	limit int  // of the effects in memory

	copies  map[string]bool // the ringers and checks that go with the work
	sources map[string]bool // the sources of the affected modules

	// Each attempt resets the fields below.
	plan     Plan
	erasures []string          // the keys of plan.Erase in unheldRows
	own      map[string]uint64 // effect.own of the modules that have sources
	orphaned map[string]uint64 // the number of each source's modules that are erased
}

func (p *planner) run() Plan {
	p.copies = map[string]bool{}
	p.sources = map[string]bool{}
	for known := -1; known < len(p.copies)+len(p.sources); {
		known = len(p.copies) + len(p.sources)
		p.attempt()
	}
	slices.Sort(p.erasures)
	for _, key := range p.erasures {
		sum := p.unheldSum(key)
		p.plan.Erase = append(p.plan.Erase, array(sum))
		if key < moduleRank && p.blob(sum).unheld {
			p.plan.Unheld = append(p.plan.Unheld, array(sum))
		}
	}
	return p.plan
}

func (p *planner) attempt() {
	p.plan = Plan{Totals: new(eventv1.DeletionTotals)}
	p.erasures = nil
	p.own = map[string]uint64{}
	p.orphaned = map[string]uint64{}
	copies := slices.Sorted(maps.Keys(p.copies))
	effects := totalEffects(func(add func(effect)) { p.dropAll(copies, add) }, p.limit)
	onSources := map[string]effect{}
	for e := range withBlobs(effects, p.released()("")) {
		if sum := string(e.sum[:]); p.sources[sum] {
			onSources[sum] = e
		} else {
			p.visit(e)
		}
	}
	for _, sum := range slices.Sorted(maps.Keys(p.sources)) {
		p.visit(cmp.Or(onSources[sum], effect{sum: array(sum)}))
	}
}

// dropAll lists the work that is to be deleted, and passes its references to add. It adds empty effects for the other
// blobs that the deletion must look at.
func (p *planner) dropAll(copies []string, add func(effect)) {
	var done progress
	if p.resumes() {
		done = p.progress()
	}
	p.plan.Pipelines = nil
	p.plan.Jobs = nil
	p.plan.Totals.Open = 0
	p.plan.Totals.Jobs = done.jobs
	p.plan.Totals.Pipelines = done.pipelines
	d := dropper{planner: p, add: add}
	for _, job := range concat(p.obsolete(), p.leftovers)("") {
		d.dropJob(job)
	}
	for _, root := range p.roots()("") {
		switch {
		case p.skipped[root.At]:
		case p.staysOpen(root):
			p.plan.Totals.Open++
		case root.At.Room == actors.PipelineType:
			d.dropPipeline(root.At.ID)
		default:
			d.dropJob(p.listJob(root.At.ID))
		}
	}
	for _, id := range copies {
		d.dropJob(p.listJob(id))
	}
	for _, sum := range p.uploads()("") {
		add(effect{sum: array(sum)})
	}
	if p.runs() {
		for key := range p.Scan(unheldRows) {
			add(effect{sum: array(p.unheldSum(key))})
		}
	}
}

// A dropper passes the references of deleted work to add.
type dropper struct {
	*planner
	add func(effect)
}

func (d dropper) dropPipeline(id string) {
	w, _ := d.pipeline(id)
	if d.lists {
		d.plan.Pipelines = append(d.plan.Pipelines, Work{ID: id, Open: w.endedUs == 0})
	}
	d.plan.Totals.Pipelines++
	for _, sum := range d.Scan(pipelineBlobRows + id) {
		d.drop(w.tenant, sum)
	}
	d.previewParts(id)
	for _, job := range d.jobsOf(id)("") {
		d.dropJob(job)
	}
}

func (d dropper) dropJob(j listedJob) {
	if d.skipped[actors.JobAddress(j.id)] {
		return
	}
	if d.lists {
		d.plan.Jobs = append(d.plan.Jobs, Work{ID: j.id, Open: j.endedUs == 0})
	}
	if j.tenant != "" && !j.isPart() {
		d.plan.Totals.Jobs++
	}
	if j.role == chainRole {
		for sum := range d.Scan(stateRows + j.id) {
			d.drop(j.tenant, sum)
		}
		d.previewParts(j.id)
	}
	for _, sum := range j.blobs {
		d.drop(j.tenant, sum)
	}
	for _, sum := range j.unverified {
		d.drop("", sum)
	}
}

// previewParts adds the parts and the unneeded states of an owner to the plan of a new deletion. A running one finds
// them once the owner is deleted, so that the segments stay intact if the owner refuses.
func (d dropper) previewParts(owner string) {
	if d.runs() {
		return
	}
	for id := range d.Scan(partRows + owner) {
		d.dropJob(d.listJob(id))
	}
	for sum := range d.Scan(unneededRows + owner) {
		d.drop("", sum)
	}
}

// drop removes one reference, which counts for the tenant unless that is empty.
func (d dropper) drop(tenant, sum string) {
	e := effect{sum: array(sum), refs: 1}
	if tenant != "" {
		e.work = 1
	}
	if tenant != "" && tenant == d.request.Tenant {
		e.own = 1
	}
	d.add(e)
}

// visit adds a blob to the plan. A source must be visited after its modules.
func (p *planner) visit(e effect) {
	sum := string(e.sum[:])
	b := p.blob(sum)
	releasedSize, released := p.releasedSize(sum)
	released = released || e.own > 0
	if released {
		for id := range p.copiesOf(sum, b, uint64(e.work)) {
			p.copies[id] = true
		}
	}
	claims := p.addClaims(e, b)
	removed := uint64(e.refs) + claims
	erases := func() bool { return removed == b.refs && (removed > 0 || b.unheld) && sum != emptySum }
	if erases() && p.lists {
		p.erasures = append(p.erasures, b.unheldKey(sum))
	}
	removed += p.orphaned[sum] // A later round erases a module's source, so it counts only for the totals.
	for _, source := range b.sources {
		p.sources[source] = true
		p.own[sum] = uint64(e.own)
		if erases() {
			p.orphaned[source]++
		}
	}

	t := p.plan.Totals
	if erases() {
		t.ErasedBlobs++
		t.ErasedBytes += b.size
	}
	size := cmp.Or(releasedSize, b.size)
	if !released && claims == 0 || size == 0 {
		return
	}
	if b.refs > removed {
		t.KeptBlobs++
		t.KeptBytes += size
		if h := p.holding(p.request.Tenant, sum); h.work != uint64(e.own) || uint64(len(h.claims)) != claims {
			return
		}
	}
	t.ReleasedBlobs++
	t.ReleasedBytes += size
}

// addClaims adds the claims on a blob that are to be released, and returns their number.
func (p *planner) addClaims(e effect, b blob) uint64 {
	if b.refs <= uint64(e.refs) {
		return 0
	}
	sum := string(e.sum[:])
	claims := p.releasedClaims(sum, b, func(other string) uint64 {
		if other == sum {
			return uint64(e.own)
		}
		return p.own[other]
	})
	if p.lists {
		for _, c := range claims {
			p.plan.Claims = append(p.plan.Claims, Claim{Owner: c.owner, Sum: e.sum})
		}
	}
	return uint64(len(claims))
}
