package dispatch

import (
	"crypto/sha256"
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// dataset names the shared data of a job; the zero value is none.
type dataset [16]byte

func datasetOf(shared []*eventv1.BlobRef) (name dataset, size uint64) {
	if len(shared) == 0 {
		return name, 0
	}
	h := sha256.New()
	for _, b := range shared {
		h.Write(b.GetSha256())
		size += min(b.GetSize(), 1<<32)
	}
	copy(name[:], h.Sum(nil))
	return name, size
}

// stock is the shared data that workers have, as their results tell: who returned one had the data. Nobody is asked, and a
// worker that pretends gets less time for its next task.
type dataCache struct {
	young, old map[string][]cachedDataset // by worker; forgotten by halves
}

// stocked is one set of data that a worker has.
type cachedDataset struct {
	data      dataset
	size      uint64
	confirmed bool // it has used it since it connected, and lost no slot since
}

const (
	maxCachedWorkers     = 32 << 10  // workers in one half
	maxDatasetsPerWorker = 8         // sets of a worker: the latest
	maxBytesPerWorker    = 512 << 20 // of a worker, unless the latest set has more: its cache keeps other things, too
)

// of is what a worker has, latest last.
func (s *dataCache) datasetsOf(worker string) []cachedDataset {
	if list, ok := s.young[worker]; ok {
		return list
	}
	return s.old[worker]
}

// has tells whether a worker has the data, and whether it is at hand: what was used last. A cache may have dropped the rest.
func (s *dataCache) has(worker string, data dataset) (has, fresh bool) {
	list := s.datasetsOf(worker)
	for i, x := range list {
		if x.data == data {
			return true, x.confirmed && i == len(list)-1
		}
	}
	return false, false
}

// add notes that a worker has used the data.
func (s *dataCache) add(worker string, data dataset, size uint64) {
	if _, fresh := s.has(worker, data); fresh && s.young[worker] != nil {
		return
	}
	before := s.datasetsOf(worker)
	list, left := []cachedDataset{{data, size, true}}, maxBytesPerWorker-min(size, maxBytesPerWorker)
	for _, x := range slices.Backward(before) {
		if x.data == data {
			continue
		}
		if x.size > left || len(list) == maxDatasetsPerWorker {
			break
		}
		left -= x.size
		list = append(list, x)
	}
	slices.Reverse(list)
	if s.young == nil || len(s.young) >= maxCachedWorkers {
		s.old, s.young = s.young, make(map[string][]cachedDataset)
	}
	s.young[worker] = list
}

// doubt notes that a worker may have lost what it had: it was away, or lost a slot.
func (s *dataCache) invalidate(worker string) {
	for i := range s.datasetsOf(worker) {
		s.datasetsOf(worker)[i].confirmed = false
	}
}

const (
	localityGroups  = 16 // idle clans among which somebody with the data is looked for
	localityMembers = 4  // idle members of each
)

// stocked takes those of the idle workers whose turn is near that have the job's data and little to do. Only a job's first slot
// is placed so: whoever got hold of the data early could else have both slots of every job with it. The draw for the other
// slots is as it is for all jobs, and so is the chance that two who collude get a job to themselves. Where the first result may be enough, its slot is drawn like the others, too.
func (m *Matcher) shortlistWithData(j *job, sl *slot, q *queue, b *exclusions) (list [maxCandidates]*worker, n int) {
	if j.terms.data == (dataset{}) || sl.number != 0 || q.idle == 0 || j.terms.knownAlone {
		return list, 0
	}
	r := q.idleGroups()
	for range min(q.idle, localityGroups) {
		c := r.next()
		if b.excludesGroup(c.group) {
			continue
		}
		for i := range min(len(c.idle), localityMembers) {
			w := c.idle[(c.cursor+uint64(i))%uint64(len(c.idle))]
			if 2*w.inflight >= w.credits || b.excludes(w, true) {
				continue
			}
			if has, _ := m.dataCache.has(w.key, j.terms.data); has {
				list[n] = w
				n++
				break
			}
		}
		if n == m.cfg.Candidates {
			break
		}
	}
	if n > 0 {
		q.cursor++
	}
	return list, n
}
