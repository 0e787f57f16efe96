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
type stock struct {
	young, old map[string][]stocked // by worker; forgotten by halves
}

// stocked is one set of data that a worker has.
type stocked struct {
	data dataset
	size uint64
	sure bool // it has used it since it connected, and lost no slot since
}

const (
	maxStock      = 32 << 10  // workers in one half
	maxStocked    = 8         // sets of a worker: the latest
	maxStockBytes = 512 << 20 // of a worker, unless the latest set has more: its cache keeps other things, too
)

// of is what a worker has, latest last.
func (s *stock) of(worker string) []stocked {
	if list, ok := s.young[worker]; ok {
		return list
	}
	return s.old[worker]
}

// has tells whether a worker has the data, and whether it is at hand: what was used last. A cache may have dropped the rest.
func (s *stock) has(worker string, data dataset) (has, atHand bool) {
	list := s.of(worker)
	for i, x := range list {
		if x.data == data {
			return true, x.sure && i == len(list)-1
		}
	}
	return false, false
}

// add notes that a worker has used the data.
func (s *stock) add(worker string, data dataset, size uint64) {
	if _, atHand := s.has(worker, data); atHand && s.young[worker] != nil {
		return
	}
	before := s.of(worker)
	list, left := []stocked{{data, size, true}}, maxStockBytes-min(size, maxStockBytes)
	for _, x := range slices.Backward(before) {
		if x.data == data {
			continue
		}
		if x.size > left || len(list) == maxStocked {
			break
		}
		left -= x.size
		list = append(list, x)
	}
	slices.Reverse(list)
	if s.young == nil || len(s.young) >= maxStock {
		s.old, s.young = s.young, make(map[string][]stocked)
	}
	s.young[worker] = list
}

// doubt notes that a worker may have lost what it had: it was away, or lost a slot.
func (s *stock) doubt(worker string) {
	for i := range s.of(worker) {
		s.of(worker)[i].sure = false
	}
}

const (
	nearby  = 16 // idle clans among which somebody with the data is looked for
	kinsmen = 4  // idle members of each
)

// stocked takes those of the idle workers whose turn is near that have the job's data and little to do. Only a job's first slot
// is placed so: whoever got hold of the data early could else have both slots of every job with it. The draw for the other
// slots is as it is for all jobs, and so is the chance that two who collude get a job to themselves. Where the first result may be enough, its slot is drawn like the others, too.
func (m *Matcher) stocked(j *job, sl *slot, q *queue, b *bars) (list [maxCandidates]*worker, n int) {
	if j.terms.data == (dataset{}) || sl.number != 0 || q.idle == 0 || j.terms.knownAlone {
		return list, 0
	}
	r := q.round()
	for range min(q.idle, nearby) {
		c := r.next()
		if b.barGroup(c.group) {
			continue
		}
		for i := range min(len(c.idle), kinsmen) {
			w := c.idle[(c.cursor+uint64(i))%uint64(len(c.idle))]
			if 2*w.inflight >= w.credits || b.bar(w, true) {
				continue
			}
			if has, _ := m.stock.has(w.key, j.terms.data); has {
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
