package holdings

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"iter"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A selection applies the rules by which a deletion covers work and uploads. It reads only the rows of what is
// deleted, except that the deletion of a whole tenant scans all work and blobs.
type selection struct {
	state
	request *eventv1.DeletionRequested
	skipped map[actors.Address]bool
}

// A source yields items in the order of their keys, beginning at the key first. Several items can have one key.
type source[T any] func(first string) iter.Seq2[string, T]

// concat returns the items of several sources in turn. Its keys begin with the index of their source.
func concat[T any](sources ...source[T]) source[T] {
	return func(first string) iter.Seq2[string, T] {
		return func(yield func(string, T) bool) {
			for i, items := range sources {
				index := string([]byte{byte(i)})
				rest, reached := within(index, first)
				if !reached {
					continue
				}
				for key, item := range items(rest) {
					if !yield(index+key, item) {
						return
					}
				}
			}
		}
	}
}

// within returns where to begin among the keys with a prefix, if a source begins at first. It reports false if all of
// them precede first.
func within(prefix, first string) (rest string, reached bool) {
	if rest, found := strings.CutPrefix(first, prefix); found {
		return rest, true
	}
	return "", first < prefix
}

// rowSource returns the items that expand finds in the rows of a prefix. If end is not empty, it is the first key that
// is not read.
func rowSource[T any](s state, prefix, end string, expand func(key, value string) []T) source[T] {
	return func(first string) iter.Seq2[string, T] {
		return func(yield func(string, T) bool) {
			for key, value := range s.ScanFrom(prefix, first) {
				if end != "" && key >= end {
					return
				}
				for _, item := range expand(key, value) {
					if !yield(key, item) {
						return
					}
				}
			}
		}
	}
}

// runs reports whether the deletion has been requested, rather than being previewed.
func (s selection) runs() bool { return s.request.Number != 0 }

// predates reports whether something of this epoch existed when the deletion was requested.
func (s selection) predates(epoch uint64) bool {
	number := cmp.Or(s.request.Retries, s.request.Number)
	if s.request.Scope == eventv1.DeletionScope_DELETION_SCOPE_RETENTION { // Its retry also covers later uploads.
		number = s.request.Number
	}
	return number == 0 || epoch < number
}

// staysOpen reports whether a root is left alone.
func (s selection) staysOpen(root Release) bool { return root.Open && !s.request.Cancel }

// expiryKey returns the first key of the tenant's endedRows and unusedRows that has not expired.
func (s selection) expiryKey() string { return bigEndian(uint64(max(s.request.BeforeUs, 0))) }

// roots returns the pipelines, and the jobs outside pipelines, that the request covers. Ended jobs are in the order
// in which they ended.
func (s selection) roots() source[Release] {
	r := s.request
	switch r.Scope {
	case eventv1.DeletionScope_DELETION_SCOPE_JOB:
		return s.only(jobRows + r.Work)
	case eventv1.DeletionScope_DELETION_SCOPE_PIPELINE:
		return s.only(pipelineRows + r.Work)
	case eventv1.DeletionScope_DELETION_SCOPE_RETENTION:
		return s.endedRoots("", s.expiryKey())
	case eventv1.DeletionScope_DELETION_SCOPE_TENANT:
		pipelines := func(id, value string) []Release { return s.root(pipelineRows+id, value) }
		openJobs := func(id, value string) []Release {
			if root := s.root(jobRows+id, value); len(root) > 0 && root[0].Open {
				return root
			}
			return nil
		}
		return concat(
			rowSource(s.state, pipelineRows, "", pipelines),
			rowSource(s.state, jobRows, "", openJobs),
			s.endedRoots(jobRows, ""),
		)
	}
	return concat[Release]()
}

// endedRoots returns the roots in the tenant's endedRows whose own rows have the given prefix. If end is not empty, it
// is the first key that is not read.
func (s selection) endedRoots(prefix, end string) source[Release] {
	return rowSource(s.state, endedRows+s.request.Tenant+"\x00", end, func(key, _ string) []Release {
		_, row := s.cut(key, numberLen)
		if !strings.HasPrefix(row, prefix) {
			return nil
		}
		value, _ := s.Get(row)
		return s.root(row, value)
	})
}

// only returns the root in the row with the given key.
func (s selection) only(row string) source[Release] {
	return rowSource(s.state, row, "\x00", func(_, value string) []Release { return s.root(row, value) })
}

// root returns the work in one of the jobRows or pipelineRows, if it is a root that the request can cover.
func (s selection) root(row, value string) []Release {
	var w work
	var at actors.Address
	if id, isJob := strings.CutPrefix(row, jobRows); isJob {
		var j job
		s.Fail(decode(value, &j))
		if j.tenant == "" || j.pipeline != "" || j.isPart() {
			return nil
		}
		w = j.work
		at = actors.JobAddress(id)
	} else {
		var p pipeline
		s.Fail(decode(value, &p))
		if p.deleted {
			return nil
		}
		w = p.work
		at = actors.PipelineAddress(strings.TrimPrefix(row, pipelineRows))
	}
	ofTenant := w.tenant != "" && w.tenant == s.request.Tenant && s.predates(w.epoch)
	if s.request.Scope == eventv1.DeletionScope_DELETION_SCOPE_TENANT && !ofTenant {
		return nil
	}
	return []Release{w.releaseOf(at)}
}

// A listedJob is a job with its row, so that the receiver need not read the row again.
type listedJob struct {
	id string
	job
}

func (s selection) listJob(id string) listedJob {
	j, _ := s.job(id)
	return listedJob{id: id, job: j}
}

func (j listedJob) release() Release { return j.releaseOf(actors.JobAddress(j.id)) }

func (w work) releaseOf(at actors.Address) Release {
	return Release{At: at, Open: w.endedUs == 0, SubmittedUs: w.submittedUs}
}

// jobsOf returns the jobs that are deleted after a pipeline, in the order in which they were submitted.
func (s selection) jobsOf(pipeline string) source[listedJob] {
	return rowSource(s.state, pipelineJobRows+pipeline, "", func(key, _ string) []listedJob {
		_, id := s.cut(key, numberLen)
		if j := s.listJob(id); j.tenant != "" && !(j.isPart() && s.has(obsoleteRows+id)) {
			return []listedJob{j}
		}
		return nil
	})
}

// leftovers returns the jobs of the deleted pipelines.
func (s selection) leftovers(first string) iter.Seq2[string, listedJob] {
	return func(yield func(string, listedJob) bool) {
		if !s.resumes() {
			return
		}
		for pipeline := range s.Scan(leftoverRows) {
			rest, reached := within(pipeline, first)
			if !reached {
				continue
			}
			for key, job := range s.jobsOf(pipeline)(rest) {
				if !yield(pipeline+key, job) {
					return
				}
			}
		}
	}
}

// obsolete returns the parts that every running deletion removes.
func (s selection) obsolete() source[listedJob] {
	if !s.runs() {
		return concat[listedJob]()
	}
	return rowSource(s.state, obsoleteRows, "", func(id, _ string) []listedJob { return []listedJob{s.listJob(id)} })
}

// resumes reports whether the leftoverRows and the releasedRows belong to this deletion.
func (s selection) resumes() bool { return s.runs() && !deletion.IsCleanup(s.request) }

// released returns the blobs of which the running deletion has removed a reference by its tenant, in the order of their
// hashes.
func (s selection) released() source[string] {
	if !s.resumes() {
		return concat[string]()
	}
	return rowSource(s.state, releasedRows, "", func(key, _ string) []string {
		if sum, tenant := s.cut(key, sha256.Size); tenant == s.request.Tenant {
			return []string{sum}
		}
		return nil
	})
}

// lingering returns those of the released blobs that may lead to claims or copies, in the order of the log.
func (s selection) lingering() source[string] {
	if !s.resumes() {
		return concat[string]()
	}
	return rowSource(s.state, lingeringRows+s.request.Tenant+"\x00", "", func(key, _ string) []string {
		_, sum := s.cut(key, firstUseLen)
		return []string{sum}
	})
}

// releasedSize returns the size of a blob that is among the released ones.
func (s selection) releasedSize(sum string) (size uint64, released bool) {
	var a amount
	released = s.resumes() && s.load(releasedRows+sum+s.request.Tenant, &a)
	return a.bytes, released
}

// uploads returns the blobs on which the request may cover a claim although no deleted work has used them.
func (s selection) uploads() source[string] {
	switch r := s.request; r.Scope {
	case eventv1.DeletionScope_DELETION_SCOPE_RETENTION:
		return rowSource(s.state, unusedRows+r.Tenant+"\x00", s.expiryKey(), func(key, _ string) []string {
			_, rest := s.cut(key, numberLen)
			sum, _ := s.cut(rest, sha256.Size)
			return []string{sum}
		})
	case eventv1.DeletionScope_DELETION_SCOPE_TENANT:
		return rowSource(s.state, blobRows, "", func(key, _ string) []string {
			if sum, rest := s.cut(key, sha256.Size); rest == holdingInfix+r.Tenant {
				return []string{sum}
			}
			return nil
		})
	}
	return concat[string]()
}

// copiesOf returns the ringers and checks that hold a blob, if no work of a tenant holds it once the given number of
// references is removed. They do not record their original. Sharing content with deleted work is not enough, or a
// worker could cancel its own test by submitting and deleting a job with the same input.
func (s selection) copiesOf(sum string, b blob, removed uint64) iter.Seq[string] {
	return func(yield func(string) bool) {
		if b.copies == 0 || b.work != removed || sum == emptySum {
			return
		}
		for id := range s.Scan(blobRows + sum + copyInfix) {
			if !yield(id) {
				return
			}
		}
	}
}

// releasedClaims returns the tenant's claims on a blob that only the deleted work used, or that the scope covers.
// pending returns the number of references to a blob that the tenant's work has yet to give up.
func (s selection) releasedClaims(sum string, b blob, pending func(sum string) uint64) (claims []claim) {
	r := s.request
	if deletion.IsCleanup(r) || s.skipped[contentAddress(sum)] {
		return nil
	}
	touched := func(sum string) bool {
		if pending(sum) > 0 {
			return true
		}
		_, released := s.releasedSize(sum)
		return released
	}
	staysInUse := func(tenant, sum string) bool {
		work := s.holding(tenant, sum).work
		if tenant == r.Tenant {
			return work > pending(sum)
		}
		return work > 0
	}
	for _, c := range s.holding(r.Tenant, sum).claims {
		if c.owner == everyone || !s.predates(c.epoch) {
			continue
		}
		// The upload of a token with several tenants may be meant for one of the others.
		covered := r.Scope == eventv1.DeletionScope_DELETION_SCOPE_TENANT && c.owner == r.Tenant
		expired := r.Scope == eventv1.DeletionScope_DELETION_SCOPE_RETENTION && c.atUs < r.BeforeUs
		if covered || (expired || touched(sum) || b.module != "" && touched(b.module)) && !c.used(sum, b.module, staysInUse) {
			claims = append(claims, c)
		}
	}
	return claims
}

func contentAddress(sum string) actors.Address {
	return actors.Address{Room: actors.ContentType, ID: hex.EncodeToString([]byte(sum))}
}
