package ownership

import "sync"

// generationSize bounds each of a cache's two generations.
const generationSize = 1 << 15

// cache is a bounded map that keeps the recently used entries. The zero value is empty. It is safe for concurrent use.
type cache[K comparable, V any] struct {
	mu         sync.Mutex
	young, old map[K]V
}

func (c *cache[K, V]) put(key K, value V) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.putLocked(key, value)
}

func (c *cache[K, V]) putLocked(key K, value V) {
	if c.young == nil || len(c.young) >= generationSize {
		c.old, c.young = c.young, make(map[K]V)
	}
	c.young[key] = value
}

func (c *cache[K, V]) get(key K) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	value, ok := c.young[key]
	if !ok {
		if value, ok = c.old[key]; ok {
			c.putLocked(key, value)
		}
	}
	return value, ok
}
