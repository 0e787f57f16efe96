package operator

import (
	"sync"
	"time"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// minFlushInterval is the minimum time between two flushes of one watch. Updates that arrive in
// between are sent together.
const minFlushInterval = time.Millisecond

// hub fans out the facts that this process appends to watchers. It never blocks on a slow watcher.
type hub struct {
	limit int // updates by which a watch may fall behind
	// count is Deps.CountWatchers. It is not nil, and is not changed after the first watch.
	count func(job string, n int)

	mu        sync.RWMutex // guards the maps; each watch has its own lock
	all       map[*jobWatch]struct{}
	byJob     map[string][]jobWatcher
	pipelines map[string][]*wakeup
}

// jobWatcher receives a job's updates. push MUST NOT block.
type jobWatcher interface{ push(*operatorv1.JobUpdate) }

func newHub(limit int) *hub {
	return &hub{
		limit: limit, all: map[*jobWatch]struct{}{}, byJob: map[string][]jobWatcher{}, pipelines: map[string][]*wakeup{},
		count: func(string, int) {},
	}
}

func (h *hub) publishJob(u *operatorv1.JobUpdate) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for w := range h.all {
		w.push(u)
	}
	for _, w := range h.byJob[u.Id] {
		w.push(u)
	}
}

func (h *hub) notifyPipeline(id string) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for _, w := range h.pipelines[id] {
		w.signal()
	}
}

// watchJobs subscribes to the given jobs, or to all jobs if ids is empty. The caller MUST call end.
func (h *hub) watchJobs(ids []string) (w *jobWatch, end func()) {
	w = &jobWatch{wakeup: newWakeup(), limit: h.limit}
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(ids) == 0 {
		h.all[w] = struct{}{}
		h.count("", 1)
	}
	for _, id := range ids {
		h.addJobWatcher(id, w)
	}
	return w, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if _, watching := h.all[w]; watching {
			delete(h.all, w)
			h.count("", -1)
		}
		for _, id := range ids {
			h.removeJobWatcher(id, w)
		}
	}
}

func (h *hub) watchJob(id string, w jobWatcher) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.addJobWatcher(id, w)
}

func (h *hub) unwatchJob(id string, w jobWatcher) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.removeJobWatcher(id, w)
}

// addJobWatcher subscribes to a job. h.mu must be held.
func (h *hub) addJobWatcher(id string, w jobWatcher) {
	h.byJob[id] = append(h.byJob[id], w)
	h.count(id, 1)
}

// removeJobWatcher ends a subscription, if it exists. h.mu must be held.
func (h *hub) removeJobWatcher(id string, w jobWatcher) {
	if removeSubscriber(h.byJob, id, w) {
		h.count(id, -1)
	}
}

// watchPipeline subscribes to notifications that a pipeline has changed. The caller MUST call end.
func (h *hub) watchPipeline(id string) (w *wakeup, end func()) {
	w = newWakeup()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pipelines[id] = append(h.pipelines[id], w)
	return w, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		removeSubscriber(h.pipelines, id, w)
	}
}

// removeSubscriber removes w from a key's list, and deletes the key if the list becomes empty. It reports whether
// w was in the list.
func removeSubscriber[W comparable](m map[string][]W, key string, w W) (found bool) {
	list := m[key]
	for i := range list {
		if list[i] == w {
			list[i] = list[len(list)-1]
			list = list[:len(list)-1]
			found = true
			break
		}
	}
	if len(list) == 0 {
		delete(m, key)
		return found
	}
	m[key] = list
	return found
}

// wakeup wakes one goroutine. Signals that arrive before it runs are coalesced.
type wakeup struct{ ch chan struct{} }

func newWakeup() *wakeup { return &wakeup{ch: make(chan struct{}, 1)} }

func (w *wakeup) signal() {
	select {
	case w.ch <- struct{}{}:
	default:
	}
}

// jobWatch queues the updates that one watcher has not yet sent.
type jobWatch struct {
	*wakeup
	limit int

	mu       sync.Mutex
	queue    []*operatorv1.JobUpdate // at most limit entries
	overflow bool                    // updates were dropped, so the watch must end
}

func (w *jobWatch) push(u *operatorv1.JobUpdate) {
	w.mu.Lock()
	if len(w.queue) >= w.limit {
		w.overflow = true
	} else {
		w.queue = append(w.queue, u)
	}
	first := len(w.queue) == 1 || w.overflow
	w.mu.Unlock()
	if first {
		w.signal()
	}
}

// drain returns the queued updates, which the caller then owns, and reuses spare as the new queue.
// It returns errSlow after an overflow.
func (w *jobWatch) drain(spare []*operatorv1.JobUpdate) ([]*operatorv1.JobUpdate, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.overflow {
		return nil, errSlow
	}
	taken := w.queue
	w.queue = spare[:0]
	return taken, nil
}
