package holdings

import (
	"cmp"
	"time"

	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file has the holdings of work in segments.
//
// A chain job holds the states that its facts name, until its work has succeeded. These count for its tenant. The
// segments and their copies are parts of an owner, which is the pipeline or else the chain job. Their content counts
// for no tenant. A segment gives up its content without a fact, because a deleted job could not be corrected. A copy is
// deleted instead, so that the referee does not take it for a result that it can read.
//
// The last reference to a state passes to unneededRows, until a cleanup is requested or the owner is deleted. If states
// became unheld at once, a deletion on a busy deployment would always find more to erase, and would never finish.

const (
	// disputeGrace is how long a disputed segment outlasts the states of its chain. The referee computes it before the
	// ledger slashes a dissenter, which in a pipeline with a bound happens only after the end.
	disputeGrace = time.Hour
	// copyGrace is the time in which the referee reads the output of its check.
	copyGrace = time.Minute
	// ringerLifetime limits how long a ringer waits for a worker.
	ringerLifetime = 24 * time.Hour
)

type role uint64

const (
	ordinaryRole role = iota
	chainRole
	segmentRole
	copyRole
)

// segmented holds the fields that an ordinary job lacks.
type segmented struct {
	role      role
	owner     string
	reviewing bool // The job waits for the referee.

	// These fields belong to a chain job.
	serial   uint64 // see segment.Chain
	chunk    uint64 // its stage and its chunk
	replaces string
	failed   bool
	finished bool // Nothing will continue from its states.

	// These fields belong to a part.
	chain     string // for a segment
	disputed  bool   // Votes alone have contradicted a worker of the segment.
	expiresUs int64  // its time in expiryRows, or 0
}

func (j *segmented) fields(c *codec) {
	c.number((*uint64)(&j.role))
	c.text(&j.owner)
	c.flag(&j.reviewing)
	c.number(&j.serial)
	c.number(&j.chunk)
	c.text(&j.replaces)
	c.flag(&j.failed)
	c.flag(&j.finished)
	c.text(&j.chain)
	c.flag(&j.disputed)
	c.time(&j.expiresUs)
}

func (j *segmented) isPart() bool { return j.role == segmentRole || j.role == copyRole }

func (j *job) computes() bool { return j.endedUs == 0 || j.reviewing }

// awaitedSegment returns the job whose outcome a chain job will record next, or "".
func (j *job) awaitedSegment(id string) string {
	if j.role != chainRole || j.endedUs != 0 {
		return ""
	}
	return j.nextSegment(id)
}

func (j *job) nextSegment(id string) string {
	return segment.Chain{Job: id, Serial: uint32(j.serial), Spec: &eventv1.JobSpec{Pipeline: j.pipeline}}.NextJob()
}

func (s state) assignRole(id string, j *job, spec *eventv1.JobSpec) {
	switch {
	case segment.Chained(spec):
		j.role = chainRole
		j.owner = cmp.Or(j.pipeline, id)
		j.chunk = uint64(spec.Stage)<<32 | uint64(spec.Chunk)
		j.replaces = spec.Replaces
		if j.pipeline != "" {
			s.mark(chainRows+j.pipeline+id, true)
		}
	case spec.GetSegment() != nil:
		j.role = segmentRole
		j.chain = spec.Segment.Job
		j.owner = cmp.Or(j.pipeline, j.chain)
	case segment.OriginOf(spec) != "":
		j.role = copyRole
		j.owner = segment.OriginOf(spec)
	}
	switch {
	case !j.isPart():
	case !s.ownerExists(j.owner): // The submission was on its way during the deletion.
		s.mark(obsoleteRows+id, true)
	case j.pipeline == "":
		s.mark(partRows+j.owner+id, true)
	}
}

func (s state) ownerExists(id string) bool {
	if p, found := s.pipeline(id); found {
		return !p.deleted
	}
	return s.has(jobRows + id)
}

// applySegmented completes applyJob, and stores the job.
func (s state) applySegmented(id string, j job, fact events.Fact, atUs int64) {
	switch fact.(type) {
	case *eventv1.RefereeRequested:
		j.reviewing = true
	case *eventv1.RefereeDecided, *eventv1.JobCancelled:
		j.reviewing = false
	}
	switch j.role {
	case chainRole:
		s.applyChain(id, j, fact, atUs)
	case segmentRole:
		s.applySegment(id, j, fact, atUs)
	default:
		s.applyCopy(id, j, fact, atUs)
	}
}

func (s state) applyChain(id string, j job, fact events.Fact, atUs int64) {
	current := j.nextSegment(id)
	if f, ok := fact.(interface{ GetReleased() []*eventv1.BlobRef }); ok {
		for _, ref := range f.GetReleased() {
			s.releaseState(id, &j, string(ref.GetSha256()))
		}
	}
	switch fact.(type) {
	case *eventv1.SegmentsRecorded, *eventv1.SegmentsDropped:
		j.serial++
	case *eventv1.JobDeadLettered:
		j.failed = true
	case *eventv1.JobRequeued:
		j.failed = false
		j.finished = false
	}
	s.storeChain(id, j, atUs)
	if part, found := s.job(current); found {
		s.storeSegment(current, part)
	}
	if _, verified := fact.(*eventv1.TaskVerified); verified && j.pipeline == "" {
		for j.role == chainRole && !j.finished { // The jobs that it replaces have succeeded with it.
			s.setFinished(id, true, atUs)
			id = j.replaces
			j, _ = s.job(id)
		}
	}
}

// finishChains applies the completion of a pipeline. A chunk that it has omitted can still be retried.
func (s state) finishChains(pipeline string, atUs int64) {
	ids := s.keys(chainRows + pipeline)
	verified := map[uint64]bool{}
	for id := range ids {
		if j, _ := s.job(id); j.verdict != "" && !j.failed {
			verified[j.chunk] = true
		}
	}
	for id := range ids {
		j, _ := s.job(id)
		s.setFinished(id, !j.failed || verified[j.chunk], atUs)
	}
}

func (s state) setFinished(id string, finished bool, atUs int64) {
	j, _ := s.job(id)
	j.finished = finished
	s.storeChain(id, j, atUs)
}

// storeChain stores a chain job, and releases all its states if it no longer needs them.
func (s state) storeChain(id string, j job, atUs int64) {
	s.store(jobRows+id, &j)
	if !j.finished || j.computes() {
		return
	}
	for sum := range s.keys(stateRows + id) {
		s.releaseState(id, &j, sum)
	}
	for disputed := range s.keys(disputedRows + id) {
		part, _ := s.job(disputed)
		s.setExpiry(disputed, &part, atUs+disputeGrace.Microseconds())
		s.store(jobRows+disputed, &part)
		s.Delete(disputedRows + id + disputed)
	}
}

func (s state) holdState(id string, j *job, u use) {
	if !s.has(stateRows + id + u.sum) {
		s.mark(stateRows+id+u.sum, true)
		s.hold(j.tenant, u)
	}
}

func (s state) releaseState(id string, j *job, sum string) {
	if s.has(stateRows + id + sum) {
		s.Delete(stateRows + id + sum)
		s.awaitCleanup(j.owner, sum)
		s.unhold(j.tenant, sum)
	}
}

// awaitCleanup MUST precede the removal of a reference that no deletion has asked for.
func (s state) awaitCleanup(owner, sum string) {
	if s.blob(sum).refs == 1 && sum != emptySum && s.ownerExists(owner) {
		s.mark(unneededRows+owner+sum, true)
		s.changeBlob(use{sum: sum}, (*blob).ref)
	}
}

func (s state) applySegment(id string, j job, fact events.Fact, atUs int64) {
	f, verified := fact.(*eventv1.TaskVerified)
	if verified || events.Corrects(fact) {
		j.disputed = len(f.GetContradicted()) > 0 && f.Basis != eventv1.VerdictBasis_VERDICT_BASIS_REFEREE
	}
	s.storeSegment(id, j)
	if !verified || !j.disputed {
		return
	}
	if chain, found := s.job(j.chain); found {
		s.mark(disputedRows+j.chain+id, true)
		s.storeChain(j.chain, chain, atUs)
	}
}

// storeSegment stores a segment without the content that it no longer needs.
func (s state) storeSegment(id string, j job) {
	defer s.store(jobRows+id, &j)
	if j.computes() {
		return
	}
	if chain, _ := s.job(j.chain); chain.awaitedSegment(j.chain) == id {
		return
	}
	var kept []string
	for i, sum := range j.unverified {
		// The first blob is the input. The output stays with it, because the referee's run for the ledger would store
		// that again without a fact.
		if j.disputed && (i == 0 || sum == j.verdict) {
			kept = append(kept, sum)
			continue
		}
		s.awaitCleanup(j.owner, sum)
		s.changeBlob(use{sum: sum}, (*blob).unref)
	}
	j.unverified = kept
}

func (s state) applyCopy(id string, j job, fact events.Fact, atUs int64) {
	submission, _ := fact.(*eventv1.JobSubmitted)
	switch {
	case j.endedUs != 0:
		s.setExpiry(id, &j, j.endedUs+copyGrace.Microseconds())
	case submission.GetSpec().GetKind() == eventv1.JobKind_JOB_KIND_LITE_TEST:
		s.setExpiry(id, &j, atUs+ringerLifetime.Microseconds())
	}
	s.store(jobRows+id, &j)
}

func (s state) setExpiry(id string, j *job, atUs int64) {
	if j.expiresUs != 0 {
		s.Delete(timeKey(expiryRows, "", j.expiresUs, id))
	}
	if atUs != 0 {
		s.mark(timeKey(expiryRows, "", atUs, id), true)
	}
	j.expiresUs = atUs
}

// beginCleanup applies the request for a cleanup, which fixes what it covers.
func (s state) beginCleanup(stream string, beforeUs int64) {
	s.mark(cleanupRows+stream, true)
	var expired []string
	for _, id := range s.before(expiryRows, "", beforeUs) {
		expired = append(expired, id)
	}
	for _, id := range expired {
		j, _ := s.job(id)
		s.setExpiry(id, &j, 0)
		if j.role == segmentRole {
			j.disputed = false
			s.storeSegment(id, j)
			continue
		}
		s.mark(obsoleteRows+id, true)
		s.store(jobRows+id, &j)
	}
	s.dropUnneeded("")
}

// dropUnneeded removes the unneededRows of an owner or, for "", of all.
func (s state) dropUnneeded(owner string) {
	for key := range s.keys(unneededRows + owner) {
		_, sum := s.cut(owner+key, events.EntityIDLen)
		s.changeBlob(use{sum: sum}, (*blob).unref)
		s.Delete(unneededRows + owner + key)
	}
}

// deleteSegmented completes deleteJob.
func (s state) deleteSegmented(id string, j *job) {
	switch {
	case j.isPart():
		s.setExpiry(id, j, 0)
		s.Delete(partRows + j.owner + id)
		s.Delete(disputedRows + j.chain + id)
		s.Delete(obsoleteRows + id)
	case j.role == chainRole:
		for sum := range s.keys(stateRows + id) {
			s.release(j.tenant, sum)
			s.Delete(stateRows + id + sum)
		}
		s.Delete(chainRows + j.pipeline + id)
		s.deleteOwner(id)
	}
}

// deleteOwner leaves the parts and the unneeded states of deleted work to the running deletion.
func (s state) deleteOwner(id string) {
	for part := range s.keys(partRows + id) {
		s.mark(obsoleteRows+part, true)
	}
	s.dropUnneeded(id)
}
