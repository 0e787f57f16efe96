package gateway

import (
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// Expect caches an input that has just been stored and will soon be delivered. The caller must not
// modify input afterwards.
func (g *Gateway) Expect(sum [32]byte, input []byte) { g.inputs.put(sum, input) }

// ForgetInputs removes deleted content from the cache of inputs.
func (g *Gateway) ForgetInputs(sums [][32]byte) {
	c := g.inputs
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

// fetchAttempts is the number of times that readBlob tries to read a blob.
const fetchAttempts = 4

// readBlob returns a blob from the input cache or the store. It retries, so that a brief outage of
// the store does not cost a job its attempts.
func (g *Gateway) readBlob(sum [32]byte) ([]byte, error) {
	if data, ok := g.inputs.get(sum); ok {
		return data, nil
	}
	for attempt := 0; ; attempt++ {
		data, err := g.readAndCache(sum)
		if err == nil {
			return data, nil
		}
		if attempt+1 >= fetchAttempts || g.ctx.Err() != nil {
			return nil, err
		}
		pause := 50 * time.Millisecond << attempt
		if errors.Is(err, events.ErrNotFound) {
			// A missing blob fails the task, and a shared store may take time to show one that another
			// member has just written.
			pause = time.Second
		}
		if ctxtime.Sleep(g.ctx, pause) != nil {
			return nil, err
		}
	}
}

// readAndCache reads a blob from the store into the input cache. The replicas of a job are delivered
// at the same time, so concurrent calls share one read.
func (g *Gateway) readAndCache(sum [32]byte) ([]byte, error) {
	data, err, _ := g.inputs.reads.Do(string(sum[:]), func() (any, error) {
		data, err := g.deps.Blobs.Get(g.sharedContext(), sum)
		if err == nil {
			g.inputs.put(sum, data)
		}
		return data, err
	})
	return data.([]byte), err
}
