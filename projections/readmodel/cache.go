package readmodel

// A cache holds recently used rows in two maps, recent and older. Using an entry moves it to
// recent. Once that has more than size entries, evict drops the older map and the recent one takes
// its place. The cache therefore holds about 2*size entries.
//
// Unlike an LRU cache, it does not allocate per entry and never evicts on insertion, so the rows
// that a batch has modified stay cached until the batch ends.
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

// evict drops the older map if the recent one is full. It must be called only between batches.
// Otherwise a modified row could be evicted and then read back from the database without its
// changes.
func (c *cache[K, V]) evict() {
	if len(c.recent) > c.size {
		c.older, c.recent = c.recent, make(map[K]V, c.size)
	}
}
