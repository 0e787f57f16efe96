package gateway

import (
	"slices"
	"sync"

	"golang.org/x/sync/singleflight"
)

// Expect caches an input that has just been stored and will soon be delivered. The caller must not
// modify input afterwards.
func (g *Gateway) Expect(sum [32]byte, input []byte) { g.content.inputs.put(sum, input) }

// ForgetInputs removes deleted content from the cache of inputs.
func (g *Gateway) ForgetInputs(sums [][32]byte) { g.content.inputs.forget(sums) }

// maxInputs limits the number of cached inputs, regardless of their size.
const maxInputs = 2048

// inputCache keeps inputs for the short time until all replicas of a job are delivered. It evicts
// in FIFO order.
type inputCache struct {
	mu    sync.Mutex
	limit uint64
	reads singleflight.Group  // reads from the store that are in progress, by hash
	size  uint64              // guarded by mu
	m     map[[32]byte][]byte // guarded by mu
	order [][32]byte          // oldest first, starting at head; guarded by mu
	head  int                 // guarded by mu
}

func newInputCache(limit uint64) *inputCache {
	return &inputCache{limit: limit, m: make(map[[32]byte][]byte)}
}

func (c *inputCache) get(sum [32]byte) ([]byte, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	data, ok := c.m[sum]
	return data, ok
}

func (c *inputCache) put(sum [32]byte, data []byte) {
	n := uint64(len(data))
	if n > c.limit/4 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.m[sum]; ok {
		return
	}
	c.m[sum] = data
	c.order = append(c.order, sum)
	c.size += n
	for c.size > c.limit || len(c.m) > maxInputs {
		oldest := c.order[c.head]
		c.size -= uint64(len(c.m[oldest]))
		delete(c.m, oldest)
		c.head++
	}
	if c.head > 1024 && c.head > len(c.order)/2 {
		c.order = append(c.order[:0], c.order[c.head:]...)
		c.head = 0
	}
}

func (c *inputCache) forget(sums [][32]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, sum := range sums {
		c.size -= uint64(len(c.m[sum]))
		delete(c.m, sum)
	}
	c.order = slices.DeleteFunc(c.order[c.head:], func(sum [32]byte) bool {
		_, cached := c.m[sum]
		return !cached
	})
	c.head = 0
}
