package pebblelog

import (
	"cmp"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// blockEntry says where a block lies.
type blockEntry struct {
	last uint64 // position of its last record
	extent
}

// blocks knows where the durable blocks lie that the engine does not know yet, and keeps those that streams were read from
// last: jobs that came together are read together.
type blockCache struct {
	mu          sync.Mutex // guards what follows
	indexedUpTo uint64     // the engine knows the blocks up to this position
	entries     []blockEntry
	recent      [64]block // a ring
	next        int
}

func (c *blockCache) add(entries ...blockEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = append(c.entries, entries...)
}

// search finds the first entry that reaches a position. It must be called with the lock held.
func (c *blockCache) search(pos uint64) int {
	i, _ := slices.BinarySearchFunc(c.entries, pos, func(e blockEntry, pos uint64) int { return cmp.Compare(e.last, pos) })
	return i
}

func (c *blockCache) upTo(pos uint64) []blockEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[:c.search(pos+1)]
}

func (c *blockCache) dropUpTo(pos uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.indexedUpTo, c.entries = pos, c.entries[c.search(pos+1):]
}

func (c *blockCache) find(pos uint64) (extent, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := c.search(pos); pos > c.indexedUpTo && i < len(c.entries) {
		return c.entries[i].extent, true
	}
	return extent{}, false
}

// record returns an encoded record of a block that is kept, or nil.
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

func (c *blockCache) cache(b block) {
	if len(b.records) == 1 { // it has no neighbours, and may be large
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recent[c.next] = b
	c.next = (c.next + 1) % len(c.recent)
}

// block reads a durable record with some of its neighbours, into memory that is the caller's. Where there is a choice these
// lie towards another position.
func (l *Log) block(pos, towards uint64) (block, error) {
	if pos <= l.legacy.last {
		return l.legacy.block(pos, min(towards, l.legacy.last))
	}
	at, err := l.findBlock(pos)
	if err != nil {
		return block{}, err
	}
	b, err := readFrame(l.segments, at, frame.block)
	if err == nil && !b.has(pos) {
		err = damaged(pos, "is missing")
	}
	return b, err
}

func (l *Log) findBlock(pos uint64) (at extent, err error) {
	if at, ok := l.blocks.find(pos); ok {
		return at, nil
	}
	err = l.withIterator(blockKey(nil, pos), []byte(blocksEnd), func(it *pebble.Iterator) (err error) {
		if !it.First() {
			return damaged(pos, "is missing")
		}
		at, err = parseExtent(it.Value())
		return err
	})
	return at, err
}

// recordAt reads a durable record. Others may share its bytes.
func (l *Log) recordAt(pos uint64) (rawRecord, error) {
	if b := l.blocks.record(pos); b != nil {
		return parseRecord(pos, b)
	}
	b, err := l.block(pos, pos)
	if err != nil {
		return rawRecord{}, err
	}
	l.blocks.cache(b)
	return parseRecord(pos, b.at(pos))
}

// streamRecord reads the record that a stream's entry names.
func (l *Log) streamRecord(pos uint64, stream string, rev uint64) (rawRecord, error) {
	r, err := l.recordAt(pos)
	if err == nil && (string(r.stream) != stream || r.rev != rev) {
		err = damaged(pos, "is not the one that its stream names")
	}
	return r, err
}
