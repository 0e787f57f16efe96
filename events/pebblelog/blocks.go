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
type blocks struct {
	mu      sync.Mutex // guards what follows
	after   uint64     // the engine knows the blocks up to this position
	entries []blockEntry
	kept    [64]block // a ring
	next    int
}

func (c *blocks) add(entries ...blockEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = append(c.entries, entries...)
}

// search finds the first entry that reaches a position. It must be called with the lock held.
func (c *blocks) search(pos uint64) int {
	i, _ := slices.BinarySearchFunc(c.entries, pos, func(e blockEntry, pos uint64) int { return cmp.Compare(e.last, pos) })
	return i
}

func (c *blocks) upTo(pos uint64) []blockEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[:c.search(pos+1)]
}

func (c *blocks) dropUpTo(pos uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.after, c.entries = pos, c.entries[c.search(pos+1):]
}

func (c *blocks) find(pos uint64) (extent, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := c.search(pos); pos > c.after && i < len(c.entries) {
		return c.entries[i].extent, true
	}
	return extent{}, false
}

// record returns an encoded record of a block that is kept, or nil.
func (c *blocks) record(pos uint64) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range &c.kept {
		if b.has(pos) {
			return b.at(pos)
		}
	}
	return nil
}

func (c *blocks) keep(b block) {
	if len(b.records) == 1 { // it has no neighbours, and may be large
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.kept[c.next] = b
	c.next = (c.next + 1) % len(c.kept)
}

// block reads a durable record with some of its neighbours, into memory that is the caller's. Where there is a choice these
// lie towards another position.
func (l *Log) block(pos, towards uint64) (block, error) {
	if pos <= l.tables.last {
		return l.tables.block(pos, min(towards, l.tables.last))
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
	err = l.look(blockKey(nil, pos), []byte(blocksEnd), func(it *pebble.Iterator) (err error) {
		if !it.First() {
			return damaged(pos, "is missing")
		}
		at, err = parseExtent(it.Value())
		return err
	})
	return at, err
}

// recordAt reads a durable record. Others may share its bytes.
func (l *Log) recordAt(pos uint64) (raw, error) {
	if b := l.blocks.record(pos); b != nil {
		return parseRecord(pos, b)
	}
	b, err := l.block(pos, pos)
	if err != nil {
		return raw{}, err
	}
	l.blocks.keep(b)
	return parseRecord(pos, b.at(pos))
}

// streamRecord reads the record that a stream's entry names.
func (l *Log) streamRecord(pos uint64, stream string, rev uint64) (raw, error) {
	r, err := l.recordAt(pos)
	if err == nil && (string(r.stream) != stream || r.rev != rev) {
		err = damaged(pos, "is not the one that its stream names")
	}
	return r, err
}
