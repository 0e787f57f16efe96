package holdings

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These IDs are indexes into the slices of a state. The ID 0 means none.
type (
	blobID     uint32
	tenantID   uint32
	ownerID    uint32
	pipelineID uint32
)

// emptySum is the hash of the blob without bytes, which is never erased.
var emptySum = sha256.Sum256(nil)

// everyone is the owner of the modules that an operator admitted for all tenants. Its claims are never released.
const everyone = "*"

type blob struct {
	size     uint32
	refs     uint32 // the number of references by work, claims and modules
	manifest bool
}

type holding struct {
	tenant tenantID
	blob   blobID
}

// counts are the numbers of a tenant's references to a blob.
type counts struct{ work, claims uint32 }

// work is a job or a pipeline. Ringers and the referee's checks have no tenant.
type work struct {
	blobs   []blobID
	endedUs int64 // 0 while it is open
	tenant  tenantID
	epoch   uint32 // the number of deletions that were requested before it was submitted
}

type jobKey [events.EntityIDLen]byte

type job struct {
	work
	pipeline pipelineID
	verdict  blobID
}

type pipeline struct {
	work
	id      string
	deleted bool // The entry stays, because the pipeline's jobs are deleted after it.
	damaged bool // One of its manifests is missing or corrupt.
}

type owner struct {
	name    string
	tenants []tenantID
}

type claimKey struct {
	owner ownerID
	blob  blobID
}

type claim struct {
	atUs  int64
	epoch uint32
}

// state is the index as of one position of the log.
type state struct {
	blobIDs map[[32]byte]blobID
	blobs   []blob
	unheld  map[blobID]bool     // the blobs that have lost their last reference, and are not erased yet
	sources map[blobID][]blobID // by module
	modules map[blobID]blobID   // by source

	tenantIDs   map[string]tenantID
	storedBytes []uint64 // by tenant
	held        map[holding]counts

	jobs        map[jobKey]job
	unverified  map[jobKey][]blobID // the results of tenants' jobs that are not the output of a verdict
	pipelineIDs map[string]pipelineID
	pipelines   []pipeline
	reusers     map[jobKey][]pipelineID

	ownerIDs map[string]ownerID
	owners   []owner
	claims   map[claimKey]claim

	deletions projections.Deletions
	epoch     uint32 // the number of deletions that have been requested
	// These fields describe what the running deletion has done so far.
	released                      map[holding]bool
	deletedJobs, deletedPipelines uint64
}

func newState() *state {
	return &state{
		blobIDs: map[[32]byte]blobID{}, blobs: make([]blob, 1), unheld: map[blobID]bool{}, sources: map[blobID][]blobID{},
		tenantIDs: map[string]tenantID{}, storedBytes: make([]uint64, 1), held: map[holding]counts{},
		jobs: map[jobKey]job{}, pipelineIDs: map[string]pipelineID{}, pipelines: make([]pipeline, 1), reusers: map[jobKey][]pipelineID{},
		ownerIDs: map[string]ownerID{}, owners: make([]owner, 1), claims: map[claimKey]claim{},
		modules: map[blobID]blobID{}, unverified: map[jobKey][]blobID{},
		deletions: projections.Deletions{}, released: map[holding]bool{},
	}
}

// apply applies a fact that begins to use the given blobs. The stream is Shardy's own, so id is well-formed.
func (s *state) apply(entityType, id string, fact events.Fact, used []blobID, atUs int64) {
	switch entityType {
	case actors.JobType, actors.AssignmentType:
		s.applyJob(jobKey([]byte(id)), fact, used, atUs)
	case actors.PipelineType:
		s.applyPipeline(id, fact, used, atUs)
	case actors.ContentType:
		s.applyClaim(id, fact, used, atUs)
	case actors.ModuleType:
		s.applyModule(used)
	}
}

func (s *state) applyJob(key jobKey, fact events.Fact, used []blobID, atUs int64) {
	j, ok := s.jobs[key]
	submission, submitted := fact.(*eventv1.JobSubmitted)
	if submitted && !ok {
		spec := submission.Spec
		j, ok = job{work: work{tenant: s.tenant(spec.GetTenant()), epoch: s.epoch}, pipeline: s.pipelineIDs[spec.GetPipeline()]}, true
	}
	if !ok { // A result has arrived after its job was deleted.
		for _, b := range used {
			s.noteUnheld(b)
		}
		return
	}
	for _, b := range used {
		switch {
		case slices.Contains(j.blobs, b) || slices.Contains(s.unverified[key], b):
		case submitted || j.tenant == 0:
			s.hold(&j.work, b)
		default:
			s.unverified[key] = append(s.unverified[key], b)
			s.ref(b)
		}
	}
	switch f := fact.(type) {
	case *eventv1.TaskVerified:
		j.endedUs, j.verdict = atUs, s.find(f.Output.GetSha256())
		s.holdVerdict(key, &j)
		for _, p := range s.reusers[key] { // The verdict is a correction.
			s.reuse(p, j.verdict)
		}
	case *eventv1.JobDeadLettered, *eventv1.JobCancelled:
		j.endedUs = atUs
	case *eventv1.JobRequeued:
		j.endedUs = 0
	case *eventv1.VerdictReused:
		s.reusers[key] = append(s.reusers[key], s.pipelineIDs[f.Pipeline])
		s.reuse(s.pipelineIDs[f.Pipeline], j.verdict)
	case *eventv1.ContentDeleted:
		s.release(&j.work)
		for _, b := range s.unverified[key] {
			s.unref(b)
		}
		delete(s.unverified, key)
		delete(s.jobs, key)
		delete(s.reusers, key)
		if j.tenant != 0 {
			s.deletedJobs++
		}
		return
	}
	s.jobs[key] = j
}

// holdVerdict makes the output of a job's verdict count for its tenant.
func (s *state) holdVerdict(key jobKey, j *job) {
	i := slices.Index(s.unverified[key], j.verdict)
	if i < 0 {
		return
	}
	s.hold(&j.work, j.verdict)
	s.unref(j.verdict)
	if s.unverified[key] = slices.Delete(s.unverified[key], i, i+1); len(s.unverified[key]) == 0 {
		delete(s.unverified, key)
	}
}

// lacksManifest reports whether some chunks of a pipeline are known only from its jobs.
func (s *state) lacksManifest(pipeline string) bool {
	return s.pipelines[s.pipelineIDs[pipeline]].damaged
}

func (s *state) reuse(p pipelineID, output blobID) {
	if p != 0 && output != 0 && !s.pipelines[p].deleted {
		s.hold(&s.pipelines[p].work, output)
	}
}

func (s *state) applyPipeline(id string, fact events.Fact, used []blobID, atUs int64) {
	if f, ok := fact.(*eventv1.PipelineSubmitted); ok {
		s.pipelineIDs[id] = pipelineID(len(s.pipelines))
		s.pipelines = append(s.pipelines, pipeline{id: id, work: work{tenant: s.tenant(f.Spec.GetTenant()), epoch: s.epoch}})
	}
	p := &s.pipelines[s.pipelineIDs[id]]
	if p.id == "" {
		return
	}
	for _, b := range used {
		s.hold(&p.work, b)
	}
	switch fact.(type) {
	case *eventv1.StageStarted, *eventv1.ChunksAdded:
		if len(used) > 0 {
			s.blobs[used[len(used)-1]].manifest = true
			p.damaged = p.damaged || len(used) == 1
		}
	case *eventv1.PipelineCompleted, *eventv1.PipelineFailed, *eventv1.PipelineCancelled:
		p.endedUs = atUs
	case *eventv1.PipelineResumed:
		p.endedUs = 0
	case *eventv1.ContentDeleted:
		s.release(&p.work)
		p.deleted = true
		s.deletedPipelines++
	}
}

func (s *state) applyClaim(id string, fact events.Fact, used []blobID, atUs int64) {
	switch f := fact.(type) {
	case *eventv1.ContentClaimed:
		key := claimKey{s.owner(f.Owner), used[0]}
		if _, ok := s.claims[key]; ok {
			return
		}
		epoch := s.epoch
		if p := s.pipelineIDs[f.Pipeline]; p != 0 {
			epoch = s.pipelines[p].epoch // Every deletion that covers the pipeline also covers its uploads.
			s.holdUpload(&s.pipelines[p], key.blob)
		}
		s.claims[key] = claim{atUs, epoch}
		s.ref(key.blob)
		for _, t := range s.owners[key.owner].tenants {
			s.count(holding{t, key.blob}, func(c *counts) { c.claims++ })
		}
	case *eventv1.ClaimReleased:
		sum, _ := hex.DecodeString(id)
		key := claimKey{s.ownerIDs[f.Owner], s.find(sum)}
		if _, ok := s.claims[key]; !ok {
			return
		}
		delete(s.claims, key)
		s.unref(key.blob)
		for _, t := range s.owners[key.owner].tenants {
			s.released[holding{t, key.blob}] = true
			s.count(holding{t, key.blob}, func(c *counts) { c.claims-- })
		}
	}
}

// holdUpload makes a pipeline hold a blob that was uploaded for its input. If the pipeline was deleted during the
// upload, the blob counts as released by it, so that the running or the next deletion takes the claim.
func (s *state) holdUpload(p *pipeline, b blobID) {
	if p.deleted {
		s.released[holding{p.tenant, b}] = true
		return
	}
	s.hold(&p.work, b)
}

// applyModule applies an admission, which uses the module and then its source, if it has one.
func (s *state) applyModule(used []blobID) {
	if len(used) == 0 {
		return
	}
	module := used[0]
	delete(s.unheld, module)
	for _, source := range used[1:] {
		if !slices.Contains(s.sources[module], source) {
			s.sources[module] = append(s.sources[module], source)
			s.modules[source] = module
			s.ref(source)
		}
	}
}

func (s *state) applyDeletion(stream string, fact events.Fact) error {
	d, err := s.deletions.Apply(stream, fact)
	if err != nil {
		return err
	}
	switch fact.(type) {
	case *eventv1.DeletionRequested:
		s.epoch++
	case *eventv1.ErasureDecided:
		for _, sum := range d.Sums {
			s.forget(sum)
		}
	case *eventv1.DeletionFinished:
		s.released, s.deletedJobs, s.deletedPipelines = map[holding]bool{}, 0, 0
	}
	return nil
}

func (s *state) forget(sum [32]byte) {
	b := s.blobIDs[sum]
	if s.blobs[b].refs > 0 {
		return
	}
	for _, source := range s.sources[b] {
		s.unref(source)
		if s.modules[source] == b {
			delete(s.modules, source)
		}
	}
	delete(s.sources, b)
	delete(s.unheld, b)
	delete(s.blobIDs, sum)
}

func (s *state) hold(w *work, b blobID) {
	w.blobs = append(w.blobs, b)
	s.ref(b)
	s.count(holding{w.tenant, b}, func(c *counts) { c.work++ })
}

func (s *state) release(w *work) {
	for _, b := range w.blobs {
		s.unref(b)
		s.released[holding{w.tenant, b}] = true
		s.count(holding{w.tenant, b}, func(c *counts) { c.work-- })
	}
	w.blobs = nil
}

func (s *state) ref(b blobID) {
	s.blobs[b].refs++
	delete(s.unheld, b)
}

func (s *state) unref(b blobID) {
	s.blobs[b].refs--
	s.noteUnheld(b)
}

func (s *state) noteUnheld(b blobID) {
	if s.blobs[b].refs == 0 && b != s.blobIDs[emptySum] {
		s.unheld[b] = true
	}
}

// count changes a tenant's references to a blob, and its stored bytes with them.
func (s *state) count(h holding, change func(*counts)) {
	if h.tenant == 0 {
		return
	}
	c, had := s.held[h]
	if !had {
		s.storedBytes[h.tenant] += uint64(s.blobs[h.blob].size)
	}
	change(&c)
	if s.held[h] = c; c == (counts{}) {
		s.storedBytes[h.tenant] -= uint64(s.blobs[h.blob].size)
		delete(s.held, h)
	}
}

func (s *state) find(sum []byte) blobID {
	if len(sum) != sha256.Size {
		return 0
	}
	return s.blobIDs[[32]byte(sum)]
}

func (s *state) tenant(name string) tenantID {
	if _, ok := s.tenantIDs[name]; !ok && name != "" {
		s.tenantIDs[name] = tenantID(len(s.storedBytes))
		s.storedBytes = append(s.storedBytes, 0)
	}
	return s.tenantIDs[name]
}

func (s *state) owner(name string) ownerID {
	if _, ok := s.ownerIDs[name]; !ok {
		o := owner{name: name}
		for tenant := range strings.SplitSeq(name, ",") {
			if tenant != everyone {
				o.tenants = append(o.tenants, s.tenant(tenant))
			}
		}
		s.ownerIDs[name] = ownerID(len(s.owners))
		s.owners = append(s.owners, o)
	}
	return s.ownerIDs[name]
}
