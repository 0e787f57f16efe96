package readmodel

// cache keeps what was used lately, at most twice its size. It is two maps: what is not asked for while one of them
// fills up is forgotten with the other.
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

// age forgets what is old, between batches only: what is in use must not be read back as it was.
func (c *cache[K, V]) evict() {
	if len(c.recent) > c.size {
		c.older, c.recent = c.recent, make(map[K]V, c.size)
	}
}
