package readmodel

// A cache holds recently used rows in two generations. An entry that is not used while the recent
// generation fills up to size is dropped with the older generation, so the cache holds about twice
// size entries.
//
// Unlike an LRU cache it never evicts on insertion, which a batch relies on, and it does not
// allocate per entry.
type cache[K comparable, V any] struct {
	size          int
	recent, older map[K]V
}

func newCache[K comparable, V any](size int) cache[K, V] {
	return cache[K, V]{size: size, recent: make(map[K]V)}
}

func (c *cache[K, V]) get(k K) (V, bool) {
	v, ok := c.recent[k]
	if !ok {
		if v, ok = c.older[k]; ok {
			c.recent[k] = v
			delete(c.older, k)
		}
	}
	return v, ok
}

func (c *cache[K, V]) put(k K, v V) { c.recent[k] = v }

func (c *cache[K, V]) drop(k K) {
	delete(c.recent, k)
	delete(c.older, k)
}

// evict drops the older generation if the recent one is full. It must be called only between
// batches. Otherwise a modified row could be evicted and then read back from the database without
// its changes.
func (c *cache[K, V]) evict() {
	if len(c.recent) > c.size {
		c.older, c.recent = c.recent, make(map[K]V, c.size)
	}
}
