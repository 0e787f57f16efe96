package pebblelog

import (
	"cmp"
	"slices"
	"sync"
)

// A blockEntry is the location of a block of records.
type blockEntry struct {
	last uint64 // position of the block's last record
	extent
}

// A blockCache holds the locations of the durable blocks that are not yet in the Pebble index. It
// also caches the blocks that stream reads decoded most recently, because jobs that were written
// together tend to be read together.
type blockCache struct {
	mu          sync.Mutex   // guards the fields below
	indexedUpTo uint64       // last position whose block is in the Pebble index
	entries     []blockEntry // the durable blocks after indexedUpTo, in position order
	recent      [64]block    // ring buffer of decoded blocks
	next        int          // index of the element of recent to replace next
}

// add appends the locations of blocks that have become durable. They must follow all earlier
// entries in position order, because lookups use a binary search.
func (c *blockCache) add(entries ...blockEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = append(c.entries, entries...)
}

// search returns the index of the first entry that ends at or after pos. c.mu must be held.
func (c *blockCache) search(pos uint64) int {
	i, _ := slices.BinarySearchFunc(c.entries, pos, func(e blockEntry, pos uint64) int { return cmp.Compare(e.last, pos) })
	return i
}

// upTo returns the entries of the blocks that end at or before pos. Entries are never modified once
// they are added, so the caller may read the result without the lock.
func (c *blockCache) upTo(pos uint64) []blockEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[:c.search(pos+1)]
}

// dropUpTo forgets the entries up to pos. Readers then look for them in Pebble, so they must have
// been written there, and the iterators from before that write must have expired.
func (c *blockCache) dropUpTo(pos uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.indexedUpTo, c.entries = pos, c.entries[c.search(pos+1):]
}

// find returns the location of the block that holds the durable position pos. It reports false if
// the location must be read from Pebble.
func (c *blockCache) find(pos uint64) (extent, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := c.search(pos); pos > c.indexedUpTo && i < len(c.entries) {
		return c.entries[i].extent, true
	}
	return extent{}, false
}

// record returns the encoded record at pos if its block is cached, and nil otherwise.
func (c *blockCache) record(pos uint64) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range &c.recent {
		if b.has(pos) {
			return b.at(pos)
		}
	}
	return nil
}

// cache keeps a decoded block in place of the oldest one. Records never change, so a cached block
// cannot become stale.
func (c *blockCache) cache(b block) {
	// Caching a block with a single record would help no other read, and the block may be large.
	if len(b.records) == 1 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recent[c.next] = b
	c.next = (c.next + 1) % len(c.recent)
}
