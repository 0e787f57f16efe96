package sandbox

import (
	"slices"
	"sync"
)

// moduleSet is an LRU set of the loaded modules and their bytes. The parent keeps it so that it can
// reload them into a replacement child. It is safe for concurrent use, also while a task runs.
type moduleSet struct {
	limit int // maximum number of modules; their total size is at most maxSetBytes, unless there is only one

	mu    sync.Mutex
	order [][32]byte
	bytes map[[32]byte][]byte
}

// maxSetBytes limits the total size of the modules that a child keeps compiled. The compiled code
// is several times as large.
const maxSetBytes = 64 * mebibyte

func newModuleSet(limit int) *moduleSet {
	return &moduleSet{limit: limit, bytes: make(map[[32]byte][]byte, limit)}
}

func (m *moduleSet) has(name [32]byte) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, ok := m.bytes[name]
	return ok
}

// use returns a module and marks it as the most recently used.
func (m *moduleSet) use(name [32]byte) ([]byte, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b, ok := m.bytes[name]
	if ok {
		m.drop(name)
		m.order = append(m.order, name)
		m.bytes[name] = b
	}
	return b, ok
}

// evictFor evicts the least recently used modules until one more of the given size fits.
func (m *moduleSet) evictFor(name [32]byte, size int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, ok := m.bytes[name]; ok {
		return
	}
	for _, b := range m.bytes {
		size += len(b)
	}
	for len(m.order) > 0 && (len(m.order) >= m.limit || size > maxSetBytes) {
		size -= len(m.bytes[m.order[0]])
		m.drop(m.order[0])
	}
}

func (m *moduleSet) put(name [32]byte, module []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.drop(name)
	m.order = append(m.order, name)
	m.bytes[name] = module
}

func (m *moduleSet) remove(name [32]byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.drop(name)
}

// drop removes a module. The caller holds mu.
func (m *moduleSet) drop(name [32]byte) {
	if _, ok := m.bytes[name]; !ok {
		return
	}
	delete(m.bytes, name)
	at := slices.Index(m.order, name)
	m.order = slices.Delete(m.order, at, at+1)
}
