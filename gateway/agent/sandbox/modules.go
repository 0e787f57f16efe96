package sandbox

import (
	"slices"
	"sync"
)

// moduleSet remembers the bytes of the modules in use, the least recently used first. The parent keeps it so that a
// replaced child can be given what its predecessor knew. It may be asked while a task runs.
type moduleSet struct {
	limit int // of modules; together they have at most maxSetBytes, or there is only one

	mu    sync.Mutex
	order [][32]byte
	bytes map[[32]byte][]byte
}

// maxSetBytes bounds the modules that a child has compiled: their code is several times as large.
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

// use returns a module and makes it the most recently used one.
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

// makeRoom lets the least recently used modules go when there is no place for another one of the given size.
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

// drop forgets a module. The caller holds the lock.
func (m *moduleSet) drop(name [32]byte) {
	if _, ok := m.bytes[name]; !ok {
		return
	}
	delete(m.bytes, name)
	at := slices.Index(m.order, name)
	m.order = slices.Delete(m.order, at, at+1)
}
