package holdings

import (
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"strings"

	"github.com/shardy-network/orchestrator/events/saved"
)

// format MUST change whenever the same facts would lead to other rows.
const format = "holdings 3"

// Each key begins with one of these prefixes. The comments give the rest of the key, and the value. A sum is the 32
// bytes of a SHA-256, which this package keeps in a string, and times and numbers take 8 bytes, big-endian.
const (
	blobRows     = "b" // sum: blob; sum, holdingInfix, tenant: holding; sum, copyInfix, job: nothing
	jobRows      = "j" // job: job
	pipelineRows = "p" // pipeline: pipeline
	tenantRows   = "t" // tenant: its stored bytes

	pipelineBlobRows = "q" // pipeline, number: the sum of a blob that it holds
	pipelineJobRows  = "k" // pipeline, number, job: nothing
	reuserRows       = "r" // job, pipeline that has reused its verdict: nothing
	leftoverRows     = "l" // deleted pipeline that still has jobs: nothing

	// These rows are in the order in which they expire.
	endedRows  = "e" // tenant, 0, time, key of an ended pipeline or of an ended job without one: nothing
	unusedRows = "u" // tenant, 0, time, sum and owner of a claim that no work uses: nothing

	progressKey   = "d" // progress
	announcedRows = "a" // stream of a deletion: the sums of its current round
	releasedRows  = "x" // sum, tenant whose holding the running deletion has reduced: the blob's size
	lingeringRows = "h" // tenant, 0, first use and sum of a released blob that may lead to claims or copies: nothing
	unheldRows    = "n" // rank, first use and sum of a blob that is unheld: nothing

	// These rows exist only after a deletion was incomplete; see postponed.go.
	postponedRows = "f" // stream of a postponed deletion: the stream of its latest attempt
	retryRows     = "c" // stream of a retry that has not finished: the stream of the postponed deletion
	parkedRows    = "y" // stream of a postponed deletion, key of a row that park has set aside: the value

	// These rows exist only for work in segments; see states.go.
	stateRows    = "s" // chain job, sum of a state that it holds: nothing
	chainRows    = "g" // pipeline, chain job: nothing
	partRows     = "m" // owner, part that is not in pipelineJobRows: nothing
	disputedRows = "i" // chain job, disputed segment: nothing
	expiryRows   = "w" // 0, time, part that expires then: nothing
	obsoleteRows = "o" // part that the next deletion must delete: nothing
	unneededRows = "z" // owner, sum of a state that waits for a cleanup: nothing
	cleanupRows  = "v" // stream of a cleanup that has not finished: nothing

	holdingInfix = "h"
	copyInfix    = "c"
)

// everyone is the owner of the modules that an operator admitted for all tenants. Its claims are never released.
const everyone = "*"

// emptySum is the hash of the blob without bytes, which is never erased.
var emptySum = string(sha256.New().Sum(nil))

type blob struct {
	size     uint64
	refs     uint64 // the number of references by work, claims, modules and unneededRows
	work     uint64 // of these, the number by which the work of tenants holds it
	copies   uint64 // of these, the number by jobs without a tenant
	manifest bool
	unheld   bool     // It has lost its last reference, and is not erased yet.
	sources  []string // if it is a module
	module   string   // if it is a source
	firstUse firstUse
}

// A firstUse places a blob in the order in which blobs were stored. Small blobs lie in the log's files shortly before
// the fact that first uses them, and the chunks of a manifest lie in its order.
type firstUse struct {
	position uint64 // of the fact
	index    uint64 // among the blobs of that fact
}

// firstUseLen is the length of the result of key.
const firstUseLen = 2 * numberLen

func (f firstUse) key() string { return bigEndian(f.position) + bigEndian(f.index) }

// Blobs are erased in the order of these ranks.
const (
	ordinaryRank = "0"
	moduleRank   = "1" // A module leads to the claims on its sources.
	manifestRank = "2" // Rebuilding the index needs a manifest until its chunks are erased.
)

// unheldKey returns the key that the blob has in unheldRows while it is unheld.
func (b *blob) unheldKey(sum string) string {
	rank := ordinaryRank
	switch {
	case b.manifest:
		rank = manifestRank
	case len(b.sources) > 0:
		rank = moduleRank
	}
	return rank + b.firstUse.key() + sum
}

// lingeringKey returns the whole key of the blob's row in lingeringRows.
func (b *blob) lingeringKey(tenant, sum string) string {
	return lingeringRows + tenant + "\x00" + b.firstUse.key() + sum
}

// unheldSum returns the blob that a key of unheldRows names.
func (s state) unheldSum(key string) string {
	_, sum := s.cut(key, len(ordinaryRank)+firstUseLen)
	return sum
}

func (b *blob) fields(c *codec) {
	c.number(&b.size)
	c.number(&b.refs)
	c.number(&b.work)
	c.number(&b.copies)
	c.flag(&b.manifest)
	c.flag(&b.unheld)
	list(c, &b.sources, (*codec).text)
	c.text(&b.module)
	c.number(&b.firstUse.position)
	c.number(&b.firstUse.index)
}

// A holding consists of a tenant's references to a blob. A claim is in the holding of each tenant of its owner.
type holding struct {
	work   uint64
	claims []claim
}

func (h *holding) fields(c *codec) {
	c.number(&h.work)
	list(c, &h.claims, func(c *codec, item *claim) {
		c.text(&item.owner)
		c.time(&item.atUs)
		c.number(&item.epoch)
	})
}

func (h holding) exists() bool { return h.work > 0 || len(h.claims) > 0 }

func (h holding) claimOf(owner string) (claim, bool) {
	for _, c := range h.claims {
		if c.owner == owner {
			return c, true
		}
	}
	return claim{}, false
}

type claim struct {
	owner string
	atUs  int64
	epoch uint64
}

func tenantsOf(owner string) []string { return strings.Split(owner, ",") }

// work is a job or a pipeline. Ringers and the referee's checks have no tenant.
type work struct {
	tenant  string
	endedUs int64  // 0 while it is open
	epoch   uint64 // the number of deletions that were requested before it was submitted

	submittedUs int64 // as its first fact states it
}

func (w *work) fields(c *codec) {
	c.text(&w.tenant)
	c.time(&w.endedUs)
	c.number(&w.epoch)
	c.time(&w.submittedUs)
}

type job struct {
	work
	pipeline   string
	number     uint64 // in pipelineJobRows
	blobs      []string
	unverified []string // the results of a tenant's job that are not the output of a verdict; all content of a part
	verdict    string
	reused     bool
	segmented
}

func (j *job) fields(c *codec) {
	j.work.fields(c)
	c.text(&j.pipeline)
	c.number(&j.number)
	list(c, &j.blobs, (*codec).text)
	list(c, &j.unverified, (*codec).text)
	c.text(&j.verdict)
	c.flag(&j.reused)
	if c.trailing(j.segmented != segmented{}) {
		j.segmented.fields(c)
	}
}

type pipeline struct {
	work
	blobs, jobs uint64 // the numbers of its pipelineBlobRows and pipelineJobRows
	submitted   uint64 // the number of jobs that it has ever had
	deleted     bool   // The row stays, because the pipeline's jobs are deleted after it.
	damaged     bool   // One of its manifests is missing or corrupt.
}

func (p *pipeline) fields(c *codec) {
	p.work.fields(c)
	c.number(&p.blobs)
	c.number(&p.jobs)
	c.number(&p.submitted)
	c.flag(&p.deleted)
	c.flag(&p.damaged)
}

// progress describes the deletions.
type progress struct {
	epoch           uint64 // the number of the latest deletion that has been requested
	jobs, pipelines uint64 // the numbers that the running deletion has deleted

	// These fields are set only in an index that was rebuilt without the first deletions; see rebuild.go.
	latestDrop uint64 // the number of the drop at which the rebuild ends, or 0 after that
	inDropped  bool   // No remaining deletion has started, so every release belongs to one that has finished.
}

func (p *progress) fields(c *codec) {
	c.number(&p.epoch)
	c.number(&p.jobs)
	c.number(&p.pipelines)
	if c.trailing(p.latestDrop != 0 || p.inDropped) {
		c.number(&p.latestDrop)
		c.flag(&p.inDropped)
	}
}

type amount struct{ bytes uint64 }

func (a *amount) fields(c *codec) { c.number(&a.bytes) }

// state is the index as of one position of the log. A missing row reads as its zero value.
type state struct{ *saved.Rows }

func (s state) load(key string, r row) (found bool) {
	value, found := s.Get(key)
	if found {
		s.Fail(decode(value, r))
	}
	return found
}

func (s state) store(key string, r row) { s.Set(key, encode(r)) }

func (s state) has(key string) bool {
	_, found := s.Get(key)
	return found
}

// mark creates or deletes a row without a value.
func (s state) mark(key string, exists bool) {
	if exists {
		s.Set(key, "")
	} else {
		s.Delete(key)
	}
}

func (s state) deleteAll(prefix string) {
	for rest := range s.keys(prefix) {
		s.Delete(prefix + rest)
	}
}

// An entry is a row, without the prefix of its key.
type entry struct{ key, value string }

// entriesPerPage is the number of rows that pages reads at once.
const entriesPerPage = 1 << 16

// pages yields the rows whose keys begin with prefix. Unlike a scan, it lets the caller change rows.
func (s state) pages(prefix string) iter.Seq[[]entry] {
	return func(yield func([]entry) bool) {
		for first, more := "", true; more; {
			more = false
			var page []entry
			for key, value := range s.ScanFrom(prefix, first) {
				if len(page) == entriesPerPage {
					first = key
					more = true
					break
				}
				page = append(page, entry{key: key, value: value})
			}
			if !yield(page) {
				return
			}
		}
	}
}

// keys yields the keys of pages.
func (s state) keys(prefix string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for page := range s.pages(prefix) {
			for _, e := range page {
				if !yield(e.key) {
					return
				}
			}
		}
	}
}

func (s state) blob(sum string) (b blob) {
	s.load(blobRows+sum, &b)
	return b
}

func holdingKey(tenant, sum string) string { return blobRows + sum + holdingInfix + tenant }

func (s state) holding(tenant, sum string) (h holding) {
	s.load(holdingKey(tenant, sum), &h)
	return h
}

func (s state) claim(owner, sum string) (claim, bool) {
	return s.holding(tenantsOf(owner)[0], sum).claimOf(owner)
}

func (s state) job(id string) (j job, found bool) {
	found = s.load(jobRows+id, &j)
	return j, found
}

func (s state) pipeline(id string) (p pipeline, found bool) {
	found = id != "" && s.load(pipelineRows+id, &p)
	return p, found
}

func (s state) progress() (p progress) {
	s.load(progressKey, &p)
	return p
}

func (s state) storedBytes(tenant string) uint64 {
	var stored amount
	s.load(tenantRows+tenant, &stored)
	return stored.bytes
}

// numberLen is the length of a time or a number in a key.
const numberLen = 8

func bigEndian(n uint64) string { return string(binary.BigEndian.AppendUint64(nil, n)) }

// timeKey returns a key of endedRows, unusedRows or expiryRows.
func timeKey(prefix, tenant string, atUs int64, rest string) string {
	return prefix + tenant + "\x00" + bigEndian(uint64(atUs)) + rest
}

// before yields the time and the rest of the key of a tenant's endedRows or unusedRows, from the oldest to the last
// one before a time.
func (s state) before(prefix, tenant string, limitUs int64) iter.Seq2[int64, string] {
	return func(yield func(int64, string) bool) {
		for key := range s.Scan(prefix + tenant + "\x00") {
			at, rest := s.cut(key, numberLen)
			atUs := int64(binary.BigEndian.Uint64([]byte(at)))
			if atUs >= limitUs || !yield(atUs, rest) {
				return
			}
		}
	}
}

// cut divides a key after n bytes.
func (s state) cut(key string, n int) (first, rest string) {
	if len(key) < n {
		s.Fail(errMalformed)
		return string(make([]byte, n)), ""
	}
	return key[:n], key[n:]
}

func array(sum string) (a [32]byte) {
	copy(a[:], sum)
	return a
}
