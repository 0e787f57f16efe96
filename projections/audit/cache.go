package audit

import (
	"iter"
	"math"
	"slices"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// cache is an LRU cache whose entries can be pinned. It exceeds its capacity if too many are pinned.
// It is not safe for concurrent use.
type cache[V any] struct {
	entries  *simplelru.LRU[string, V] // has no limit of its own; put evicts entries
	capacity int
	pinned   func(V) bool    // reports whether a value must not be evicted now
	onEvict  func(string, V) // called for each evicted entry
}

func newCache[V any](capacity int, pinned func(V) bool, onEvict func(string, V)) *cache[V] {
	entries, _ := simplelru.NewLRU[string, V](math.MaxInt, nil) // fails only for a size below 1
	return &cache[V]{entries: entries, capacity: capacity, pinned: pinned, onEvict: onEvict}
}

// get returns the value for key and marks it as recently used.
func (c *cache[V]) get(key string) (V, bool) { return c.entries.Get(key) }

// put adds an entry for a new key. If the cache is then over capacity, put evicts other entries that
// are not pinned, least recently used first.
func (c *cache[V]) put(key string, v V) {
	c.entries.Add(key, v)
	for others := c.entries.Len() - 1; others > 0 && c.entries.Len() > c.capacity; others-- {
		oldKey, old, _ := c.entries.GetOldest()
		if c.pinned(old) {
			c.entries.Get(oldKey) // mark it as recently used, so that the next oldest entry is tried
			continue
		}
		c.entries.Remove(oldKey)
		c.onEvict(oldKey, old)
	}
}

// remove deletes an entry without calling onEvict.
func (c *cache[V]) remove(key string) { c.entries.Remove(key) }

// sorted yields all entries in key order.
func (c *cache[V]) sorted() iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		keys := c.entries.Keys()
		slices.Sort(keys)
		for _, key := range keys {
			if v, _ := c.entries.Peek(key); !yield(key, v) {
				return
			}
		}
	}
}
