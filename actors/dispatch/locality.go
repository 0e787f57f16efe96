package dispatch

import (
	"crypto/sha256"
	"slices"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A dataset identifies the shared data of a job. The zero value means that there is none.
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

// dataCache tracks which shared data each worker has cached. This is inferred from results, because
// a worker that returned one must have had the data. Workers are never asked, and a worker that
// only pretended to have the data gets a shorter timeout for its next task.
type dataCache struct {
	workers *simplelru.LRU[string, []cachedDataset] // by worker key; only dataCache.add changes the eviction order
}

func newDataCache() *dataCache {
	workers, _ := simplelru.NewLRU[string, []cachedDataset](maxCachedWorkers, nil) // fails only for a size below 1
	return &dataCache{workers: workers}
}

// A cachedDataset is a dataset that a worker has used.
type cachedDataset struct {
	data      dataset
	size      uint64
	confirmed bool // whether the worker has used it since it last disconnected or lost a slot
}

const (
	maxCachedWorkers     = 64 << 10 // workers tracked; the least recently updated is evicted
	maxDatasetsPerWorker = 8        // sets of shared data tracked for each worker; the most recent are kept
	// maxBytesPerWorker limits the total size of the datasets tracked for a worker, because its
	// cache holds other content too. The most recent dataset is tracked even if it is larger.
	maxBytesPerWorker = 512 << 20
)

// datasetsOf returns the datasets of a worker, most recent last.
func (s *dataCache) datasetsOf(worker string) []cachedDataset {
	list, _ := s.workers.Peek(worker)
	return list
}

// has reports whether a worker has used the dataset, and whether the dataset is fresh, which means
// confirmed and most recently used. The worker may have evicted any other dataset.
func (s *dataCache) has(worker string, data dataset) (has, fresh bool) {
	list := s.datasetsOf(worker)
	for i, x := range list {
		if x.data == data {
			return true, x.confirmed && i == len(list)-1
		}
	}
	return false, false
}

// add records that a worker has used the dataset.
func (s *dataCache) add(worker string, data dataset, size uint64) {
	before, _ := s.workers.Get(worker)
	if n := len(before); n > 0 && before[n-1].data == data && before[n-1].confirmed {
		return
	}
	list := []cachedDataset{{data: data, size: size, confirmed: true}}
	left := maxBytesPerWorker - min(size, maxBytesPerWorker)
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
	s.workers.Add(worker, list)
}

// invalidate records that a worker may have lost its cached data, because it disconnected or lost a
// slot.
func (s *dataCache) invalidate(worker string) {
	list := s.datasetsOf(worker)
	for i := range list {
		list[i].confirmed = false
	}
}

const (
	localityGroups  = 16 // idle groups searched for a worker that has the data
	localityMembers = 4  // idle members examined in each group
)

// shortlistWithData returns candidate workers that have the job's shared data cached and use less
// than half of their credits. It searches only the idle workers near the front of the round-robin
// order.
//
// Only a job's first slot is placed in this way; otherwise the workers that obtained the data early
// could get both slots of every job that uses it. The other slots are drawn as for any job, so the
// probability that two colluding workers get a job to themselves does not change. If a single
// result may be enough to decide the job, the first slot is drawn normally too.
func (s *shortlister) shortlistWithData(
	j *job, q *queue, b *exclusions, r groupIterator,
) (list [maxCandidates]*worker, n int) {
	if j.terms.data == (dataset{}) || j.waitingSlot().number != 0 || j.terms.knownAlone {
		return list, 0
	}
	for range min(r.len, localityGroups) {
		c := r.next()
		if b.excludesGroup(c.group) {
			continue
		}
		for i := range min(len(c.idle), localityMembers) {
			w := c.idle[(c.cursor+uint64(i))%uint64(len(c.idle))]
			lightlyLoaded := 2*w.inflight < w.credits
			if !lightlyLoaded || b.excludes(w, true) {
				continue
			}
			if has, _ := s.dataCache.has(w.key, j.terms.data); has {
				list[n] = w
				n++
				break
			}
		}
		if n == s.length {
			break
		}
	}
	if n > 0 {
		q.cursor++
	}
	return list, n
}
