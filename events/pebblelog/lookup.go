package pebblelog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/shardy-network/orchestrator/events"
)

func (x *diskIndex) streamEntries(stream string, f func(*pebble.Iterator) error) error {
	return x.withIterator(streamKey(nil, stream, 0), streamEnd(nil, stream), f)
}

// head returns the stream's head according to the Pebble index, with the positions of its
// last entry.
func (x *diskIndex) head(stream string) (head, error) {
	h := head{stream: stream}
	err := x.streamEntries(stream, h.read)
	return h, err
}

// read fills an empty head from an iterator that is limited to the entries of its stream.
func (h *head) read(it *pebble.Iterator) error {
	// The last entry gives the next revision. The first entry is read too, because format 1 stores
	// the number of hidden revisions there.
	for _, move := range []func() bool{it.Last, it.First} {
		if !move() {
			break
		}
		e, err := parseStreamEntry(it.Key(), it.Value())
		if err != nil {
			return err
		}
		h.hidden = max(h.hidden, e.hidden)
		if h.next == 0 {
			h.next = e.rev + uint64(len(e.positions))
			h.recent = e.positions
		}
		if e.rev == 0 {
			break
		}
	}
	return nil
}

// positions returns the positions of the revisions [from, to). h must come from memoryHead or
// durableHead, and to must not exceed h.next.
//
// The revisions from h.base() on are in h itself. The earlier ones were in Pebble when h was
// copied, and their entries never change, so no lock is needed.
func (x *diskIndex) positions(h *head, from, to uint64) ([]uint64, error) {
	base := h.base()
	if from >= base {
		return h.recent[from-base : to-base], nil
	}
	found := make([]uint64, 0, to-from)
	rev, end := from, min(to, base)
	err := x.streamEntries(h.stream, func(it *pebble.Iterator) error {
		// An entry's key has its first revision, so from is in the last entry whose key is at or
		// below it.
		for more := it.SeekLT(streamKey(nil, h.stream, from+1)); more && rev < end; more = it.Next() {
			e, err := parseStreamEntry(it.Key(), it.Value())
			if err != nil {
				return err
			}
			for ; rev < end && rev >= e.rev && rev-e.rev < uint64(len(e.positions)); rev++ {
				found = append(found, e.positions[rev-e.rev])
			}
		}
		return nil
	})
	if rev < end {
		return nil, cmp.Or(err, fmt.Errorf("%w: stream %q lacks revision %d", events.ErrCorrupt, h.stream, rev))
	}
	return append(found, h.recent[:to-end]...), nil
}

// A lookup is the result of searching Pebble for a stream whose head is not in memory.
type lookup struct {
	head head
	gap  gap // the unused names from this stream's up to the next in Pebble; zero if the stream exists
}

// lookUp searches Pebble for a stream. The sequencer need not be locked.
func (x *diskIndex) lookUp(stream string) (found lookup, err error) {
	next, err := x.firstStreamFrom(stream)
	if err == nil && next != stream {
		return lookup{head: head{stream: stream}, gap: gap{from: stream, to: next}}, nil
	}
	// An error from firstStreamFrom is ignored, because it may come from a corrupt key of the next
	// stream.
	found.head, err = x.head(stream)
	if err != nil {
		return found, fmt.Errorf("event log: stream %q: %w", stream, err)
	}
	return found, nil
}

// lookUpAll searches Pebble for several streams. Its caller does not hold the sequencer's lock, so
// nothing else keeps Log.Close from closing Pebble, and it registers as a call in progress.
func (x *diskIndex) lookUpAll(ctx context.Context, streams []string) (found []lookup, err error) {
	if err := x.life.beginCall(ctx); err != nil {
		return nil, err
	}
	defer x.life.endCall()
	found = make([]lookup, len(streams))
	for i, stream := range streams {
		found[i], err = x.lookUp(stream)
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

// firstStreamFrom returns the first stream name in Pebble that sorts at or after stream, or keysEnd
// if there is none.
func (x *diskIndex) firstStreamFrom(stream string) (string, error) {
	next := keysEnd
	err := x.withIterator(streamKey(nil, stream, 0), []byte(streamsEnd), func(it *pebble.Iterator) error {
		if !it.First() {
			return nil
		}
		name, _, err := parseStreamKey(it.Key())
		next = string(name)
		return err
	})
	return next, err
}

// findBlock returns the location of the block that holds pos. A block's key has its last position,
// so this is the first key at or after pos.
//
// A concurrent flush adds an entry to Pebble before it drops it from memory. Looking in memory
// first therefore misses nothing.
func (x *diskIndex) findBlock(pos uint64) (at extent, err error) {
	if at, ok := x.blocks.find(pos); ok {
		return at, nil
	}
	err = x.withIterator(blockKey(nil, pos), []byte(blocksEnd), func(it *pebble.Iterator) (err error) {
		if !it.First() {
			return damaged(pos, "is missing")
		}
		at, err = parseExtent(it.Value())
		return err
	})
	return at, err
}

// blob returns a blob's entry in Pebble, or the zero blob. An entry in a generation takes
// precedence over it; see sequencer.findBlob.
func (x *diskIndex) blob(sum [32]byte) (blob, error) {
	key := blobKey(make([]byte, 0, blobKeyLen), &sum)
	v, err := get(x.db, key)
	if v == nil {
		return blob{}, err
	}
	return parseBlobEntry(key, v)
}

// get returns a copy of the key's value, or nil if the key does not exist.
func get(db *pebble.DB, key []byte) ([]byte, error) {
	v, closer, err := db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("event log: %w", wrapCorruption(err))
	}
	defer closer.Close()
	return append([]byte{}, v...), nil
}

// eachKey calls the function each for every key in [lower, upper). It replaces its iterator
// periodically, so that a slow caller does not keep obsolete tables on disk.
func eachKey(db *pebble.DB, lower, upper string, each func(k, v []byte) error) error {
	const atOnce = 4096
	for from := []byte(lower); from != nil; {
		bounds := &pebble.IterOptions{UpperBound: []byte(upper)}
		if len(from) > 0 {
			bounds.LowerBound = from
		}
		it, err := db.NewIter(bounds)
		if err != nil {
			return wrapCorruption(err)
		}
		more := it.First()
		for n := 0; more && err == nil && n < atOnce; n++ {
			err, more = each(it.Key(), it.Value()), it.Next()
		}
		from = nil
		if more {
			from = bytes.Clone(it.Key())
		}
		if err := errors.Join(err, wrapCorruption(it.Close())); err != nil {
			return err
		}
	}
	return nil
}
