package holdings

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// apply applies a fact that begins to use the given blobs. The stream is Shardy's own, so its ID is well-formed. If
// apply fails, it has changed nothing.
func (s state) apply(stream string, fact events.Fact, used []use, atUs int64) error {
	switch entityType, id, _ := strings.Cut(stream, "-"); entityType {
	case actors.JobType, actors.AssignmentType:
		s.applyJob(id[:events.EntityIDLen], fact, used, atUs)
	case actors.PipelineType:
		s.applyPipeline(id, fact, used, atUs)
	case actors.ContentType:
		s.applyClaim(id, fact, used, atUs)
	case actors.ModuleType:
		s.applyModule(used)
	case actors.DeletionType:
		return s.applyDeletion(stream, fact)
	case actors.DeploymentType:
		s.applyHorizon(fact)
	}
	return nil
}

// applyHorizon forgets the pipelines that are dropped, because a repeated request can use their IDs again.
func (s state) applyHorizon(fact events.Fact) {
	moved, _ := fact.(*eventv1.HorizonMoved)
	for _, stream := range moved.GetStreams() {
		if id, ok := strings.CutPrefix(stream, actors.PipelineType+"-"); ok {
			s.Delete(pipelineRows + id)
		}
	}
}

func (s state) newWork(tenant string) work {
	if _, known := s.Get(tenantRows + tenant); !known && tenant != "" {
		s.store(tenantRows+tenant, &amount{})
	}
	return work{tenant: tenant, epoch: s.progress().epoch}
}

// setEnded sets the time from which work expires, or 0. key is the key of its row.
func (s state) setEnded(key string, w *work, atUs int64) {
	if w.endedUs != 0 {
		s.Delete(timeKey(endedRows, w.tenant, w.endedUs, key))
	}
	if atUs != 0 {
		s.mark(timeKey(endedRows, w.tenant, atUs, key), true)
	}
	w.endedUs = atUs
}

func (s state) setJobEnded(id string, j *job, atUs int64) {
	if j.pipeline == "" && j.tenant != "" && !j.isPart() { // Other jobs expire with the work that they belong to.
		s.setEnded(jobRows+id, &j.work, atUs)
	}
	j.endedUs = atUs
}

func (s state) applyJob(id string, fact events.Fact, used []use, atUs int64) {
	j, found := s.job(id)
	submission, submitted := fact.(*eventv1.JobSubmitted)
	switch {
	case found:
	case submitted:
		j = s.newJob(id, submission.Spec)
		j.submittedUs = submission.AtUs
	default: // A result has arrived after its job was deleted.
		for _, u := range used {
			s.changeBlob(u, (*blob).noteUnheld)
		}
		return
	}
	for _, u := range used {
		switch {
		case slices.Contains(j.blobs, u.sum) || slices.Contains(j.unverified, u.sum):
		case j.role == chainRole && projections.HoldsAsState(fact, []byte(u.sum)):
			s.holdState(id, &j, u)
		case !j.isPart() && (submitted || j.tenant == ""):
			s.holdForJob(id, &j, u)
		default:
			j.unverified = append(j.unverified, u.sum)
			s.changeBlob(u, (*blob).ref)
		}
	}
	switch f := fact.(type) {
	case *eventv1.TaskVerified:
		s.setJobEnded(id, &j, atUs)
		s.holdVerdict(id, &j, string(f.Output.GetSha256()))
	case *eventv1.JobDeadLettered, *eventv1.JobCancelled:
		s.setJobEnded(id, &j, atUs)
	case *eventv1.JobRequeued:
		s.setJobEnded(id, &j, 0)
	case *eventv1.VerdictReused:
		j.reused = true
		s.mark(reuserRows+id+f.Pipeline, true)
		s.reuse(f.Pipeline, j.verdict)
	case *eventv1.ContentDeleted:
		s.deleteJob(id, &j)
		return
	}
	if j.role != ordinaryRole {
		s.applySegmented(id, j, fact, atUs)
		return
	}
	s.store(jobRows+id, &j)
}

func (s state) newJob(id string, spec *eventv1.JobSpec) job {
	j := job{work: s.newWork(spec.GetTenant())}
	if p, found := s.pipeline(spec.GetPipeline()); found {
		j.pipeline = spec.Pipeline
		j.number = p.submitted
		s.mark(pipelineJobRows+j.pipeline+bigEndian(j.number)+id, true)
		p.submitted++
		p.jobs++
		s.storePipeline(j.pipeline, &p)
	}
	s.assignRole(id, &j, spec)
	return j
}

func (s state) holdForJob(id string, j *job, u use) {
	j.blobs = append(j.blobs, u.sum)
	s.hold(j.tenant, u)
	if j.tenant == "" {
		b := s.changeBlob(u, func(b *blob) { b.copies++ })
		s.mark(blobRows+u.sum+copyInfix+id, true)
		for tenant := range s.keys(releasedRows + u.sum) { // The copy was on its way when its original was deleted.
			s.mark(b.lingeringKey(tenant, u.sum), tenant != "")
		}
	}
}

// holdVerdict makes the output of a job's verdict count for its tenant, and for the pipelines that have reused the
// verdict that it corrects.
func (s state) holdVerdict(id string, j *job, output string) {
	j.verdict = ""
	if _, known := s.Get(blobRows + output); known {
		j.verdict = output
	}
	if i := slices.Index(j.unverified, output); i >= 0 && !j.isPart() {
		j.unverified = slices.Delete(j.unverified, i, i+1)
		s.changeBlob(use{sum: output}, func(b *blob) { b.refs-- })
		s.holdForJob(id, j, use{sum: output})
	}
	if j.reused {
		for reuser := range s.keys(reuserRows + id) {
			s.reuse(reuser, j.verdict)
		}
	}
}

func (s state) deleteJob(id string, j *job) {
	for _, sum := range j.blobs {
		s.release(j.tenant, sum)
		if j.tenant == "" {
			s.changeBlob(use{sum: sum}, func(b *blob) { b.copies-- })
			s.Delete(blobRows + sum + copyInfix + id)
		}
	}
	for _, sum := range j.unverified {
		s.changeBlob(use{sum: sum}, (*blob).unref)
	}
	if j.reused {
		s.deleteAll(reuserRows + id)
	}
	if p, found := s.pipeline(j.pipeline); found {
		s.Delete(pipelineJobRows + j.pipeline + bigEndian(j.number) + id)
		p.jobs--
		s.storePipeline(j.pipeline, &p)
	}
	s.setJobEnded(id, j, 0)
	s.deleteSegmented(id, j)
	s.Delete(jobRows + id)
	if j.tenant != "" && !j.isPart() {
		s.countDeleted(func(p *progress) { p.jobs++ })
	}
}

func (s state) reuse(id, output string) {
	if p, found := s.pipeline(id); found && !p.deleted && output != "" {
		s.holdForPipeline(id, &p, use{sum: output})
		s.storePipeline(id, &p)
	}
}

func (s state) holdForPipeline(id string, p *pipeline, u use) {
	s.Set(pipelineBlobRows+id+bigEndian(p.blobs), u.sum)
	p.blobs++
	s.hold(p.tenant, u)
}

func (s state) storePipeline(id string, p *pipeline) {
	s.store(pipelineRows+id, p)
	if p.deleted {
		s.mark(leftoverRows+id, p.jobs > 0)
	}
}

func (s state) applyPipeline(id string, fact events.Fact, used []use, atUs int64) {
	p, found := s.pipeline(id)
	if !found {
		submission, submitted := fact.(*eventv1.PipelineSubmitted)
		if !submitted {
			return
		}
		p.work = s.newWork(submission.Spec.GetTenant())
		p.submittedUs = submission.AtUs
	}
	for _, u := range used {
		if p.deleted { // A correction has arrived after the deletion.
			s.changeBlob(u, (*blob).noteUnheld)
			continue
		}
		s.holdForPipeline(id, &p, u)
	}
	switch fact.(type) {
	case *eventv1.StageStarted, *eventv1.ChunksAdded:
		if len(used) > 0 {
			s.changeBlob(used[len(used)-1], func(b *blob) { b.manifest = true })
			p.damaged = p.damaged || len(used) == 1
		}
	case *eventv1.PipelineCompleted, *eventv1.PipelineFailed, *eventv1.PipelineCancelled:
		if !p.deleted {
			s.setEnded(pipelineRows+id, &p.work, atUs)
		}
		if _, completed := fact.(*eventv1.PipelineCompleted); completed {
			s.finishChains(id, atUs)
		}
	case *eventv1.PipelineResumed:
		s.setEnded(pipelineRows+id, &p.work, 0)
		for chain := range s.keys(chainRows + id) {
			s.setFinished(chain, false, atUs)
		}
	case *eventv1.ContentDeleted:
		s.deletePipeline(id, &p)
	}
	s.storePipeline(id, &p)
}

func (s state) deletePipeline(id string, p *pipeline) {
	for page := range s.pages(pipelineBlobRows + id) {
		// The blobs' rows are read faster in the order of their keys.
		slices.SortFunc(page, func(a, b entry) int { return strings.Compare(a.value, b.value) })
		for _, e := range page {
			s.release(p.tenant, e.value)
			s.Delete(pipelineBlobRows + id + e.key)
		}
	}
	s.deleteOwner(id)
	p.blobs = 0
	p.deleted = true
	s.setEnded(pipelineRows+id, &p.work, 0)
	s.countDeleted(func(p *progress) { p.pipelines++ })
}

func (s state) applyClaim(id string, fact events.Fact, used []use, atUs int64) {
	switch f := fact.(type) {
	case *eventv1.ContentClaimed:
		if _, claimed := s.claim(f.Owner, used[0].sum); claimed {
			return
		}
		c := claim{owner: f.Owner, atUs: atUs, epoch: s.progress().epoch}
		p, ofPipeline := s.pipeline(f.Pipeline)
		if ofPipeline {
			c.epoch = p.epoch // Every deletion that covers the pipeline also covers its uploads.
		}
		s.addClaim(used[0], c)
		if ofPipeline {
			s.holdUpload(f.Pipeline, &p, used[0])
		}
	case *eventv1.ClaimReleased:
		sum, _ := hex.DecodeString(id)
		if c, claimed := s.claim(f.Owner, string(sum)); claimed {
			s.removeClaim(string(sum), c)
		}
	}
}

// holdUpload makes a pipeline hold a blob that was uploaded for its input. If the pipeline was deleted during the
// upload, the blob counts as released by it, so that the running or the next deletion takes the claim.
func (s state) holdUpload(id string, p *pipeline, u use) {
	if p.deleted {
		s.noteReleased(p.tenant, u.sum, s.blob(u.sum))
		return
	}
	s.holdForPipeline(id, p, u)
	s.storePipeline(id, p)
}

// applyModule applies an admission, which uses the module and then its source, if it has one.
func (s state) applyModule(used []use) {
	if len(used) == 0 {
		return
	}
	module := used[0]
	known := s.changeBlob(module, func(b *blob) { b.unheld = false }).sources
	if len(used) == 1 || slices.Contains(known, used[1].sum) {
		return
	}
	source := used[1]
	s.changeBlob(module, func(b *blob) { b.sources = append(b.sources, source.sum) })
	s.changeBlob(source, func(b *blob) {
		b.ref()
		b.module = module.sum
	})
	for tenant := range s.keys(blobRows + source.sum + holdingInfix) {
		s.reviewClaims(source.sum, s.holding(tenant, source.sum).claims...)
	}
}

func (s state) changeProgress(change func(*progress)) {
	p := s.progress()
	change(&p)
	s.store(progressKey, &p)
}

// countDeleted adds to the totals of the running deletion, unless that was dropped.
func (s state) countDeleted(add func(*progress)) {
	if !s.progress().inDropped {
		s.changeProgress(add)
	}
}

func (s state) applyDeletion(stream string, fact events.Fact) error {
	switch f := fact.(type) {
	case *eventv1.DeletionRequested:
		s.changeProgress(func(p *progress) { p.epoch = max(p.epoch, f.Number) })
		if deletion.IsCleanup(f) {
			s.beginCleanup(stream, f.BeforeUs)
		}
		if f.Retries != 0 {
			s.Set(retryRows+stream, deletion.Address(f.Retries).Stream())
		}
	case *eventv1.DeletionStarted:
		if s.progress().inDropped {
			s.changeProgress(func(p *progress) { p.inDropped = false })
		}
		s.unpark(stream)
	case *eventv1.ErasureAnnounced:
		if _, err := deletion.Evolve(deletion.State{}, f); err != nil {
			return err
		}
		earlier, _ := s.Get(announcedRows + stream)
		s.Set(announcedRows+stream, earlier+string(bytes.Join(f.Sha256, nil)))
	case *eventv1.ErasureDecided:
		return s.applyDecision(stream, f)
	case *eventv1.DeletionFinished:
		s.endAttempt(stream, f.Incomplete)
		if s.has(cleanupRows + stream) { // It has released no claims, so releasedRows must stay for the next deletion.
			s.Delete(cleanupRows + stream)
			return nil
		}
		s.deleteAll(releasedRows)
		s.deleteAll(lingeringRows)
		s.changeProgress(func(p *progress) { *p = progress{epoch: p.epoch, latestDrop: p.latestDrop} })
	}
	return nil
}

func (s state) applyDecision(stream string, f *eventv1.ErasureDecided) error {
	var round deletion.State
	announced, _ := s.Get(announcedRows + stream)
	for sum := range slices.Chunk([]byte(announced), sha256.Size) {
		round.Sums = append(round.Sums, array(string(sum)))
	}
	decided, err := deletion.Evolve(round, f)
	if err != nil {
		return err
	}
	for _, sum := range decided.Sums {
		s.forget(string(sum[:]))
	}
	s.Delete(announcedRows + stream)
	return nil
}

// forget removes an erased blob.
func (s state) forget(sum string) {
	erased := s.blob(sum)
	if erased.refs > 0 {
		return
	}
	for _, source := range erased.sources {
		s.changeBlob(use{sum: source}, func(b *blob) {
			b.unref()
			if b.module == sum {
				b.module = ""
			}
		})
	}
	s.Delete(unheldRows + erased.unheldKey(sum))
	s.Delete(blobRows + sum)
}
