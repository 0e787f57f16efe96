package sandbox

import (
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// moduleSet is an LRU set of the loaded modules and their bytes. The parent keeps it so that it can
// reload them into a replacement child. It is safe for concurrent use, also while a task runs.
type moduleSet struct {
	// limit is the maximum number of modules. Their total size is at most maxSetBytes, unless there is
	// only one.
	limit int

	mu  sync.Mutex
	lru *simplelru.LRU[[32]byte, []byte] // guarded by mu
}

// maxSetBytes limits the total size of the modules that a child keeps compiled. The compiled code
// is several times as large.
const maxSetBytes = 64 * mebibyte

func newModuleSet(limit int) *moduleSet {
	lru, _ := simplelru.NewLRU[[32]byte, []byte](limit, nil) // Config.withDefaults makes limit positive
	return &moduleSet{limit: limit, lru: lru}
}

func (m *moduleSet) has(name [32]byte) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lru.Contains(name)
}

// use returns a module and marks it as the most recently used.
func (m *moduleSet) use(name [32]byte) ([]byte, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lru.Get(name)
}

// evictFor evicts the least recently used modules until one more of the given size fits.
func (m *moduleSet) evictFor(name [32]byte, size int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lru.Contains(name) {
		return
	}
	for _, b := range m.lru.Values() {
		size += len(b)
	}
	for m.lru.Len() > 0 && (m.lru.Len() >= m.limit || size > maxSetBytes) {
		_, evicted, _ := m.lru.RemoveOldest()
		size -= len(evicted)
	}
}

func (m *moduleSet) put(name [32]byte, module []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lru.Add(name, module)
}

func (m *moduleSet) remove(name [32]byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lru.Remove(name)
}
