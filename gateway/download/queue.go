// Package download serves large files to workers and contributors.
//
// A [Queue] shares a server's link among downloads. While the link is full, the oldest downloads run at full speed and
// the others wait. A slow or silent reader occupies only as much of the link as it uses. A waiting download receives a
// few bytes at intervals, so clients and proxies need not know of the queue, and do not time out. The caller limits the
// number of downloads.
//
// The package also keeps compressed copies of blobs (gzipcache.go), and a [WorkerRelease] offers the worker program
// itself.
//
// This package is not offered to other programs, and may change in any release.
package download

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// TrickleBytes is the amount that a waiting download may send at once.
	TrickleBytes    = 128
	trickleInterval = 10 * time.Second
	stepBytes       = 32 << 10

	// After the turns have changed, the sockets' buffers adapt for one tickInterval. A measurement then
	// lasts until the average download has sent sampleBytes, or for maxTicks.
	tickInterval = time.Second
	maxTicks     = 4

	// A worker fetches shared data in parts, and resumes broken requests. Its next request therefore
	// takes the position of one that has ended within positionTTL, for up to maxPositionBytes in total.
	positionTTL      = 15 * time.Second
	maxPositionBytes = 1 << 30
)

// A Queue orders downloads. The zero value is ready, and safe for concurrent use.
type Queue struct {
	mu       sync.Mutex // guards all fields, and those of the entries
	entries  map[*Entry]struct{}
	waiting  []*Entry // in order; may include entries that have left
	vacated  map[netip.Prefix][]position
	arrivals uint64

	limit   limit
	free    float64 // unused turns
	ticks   uint64  // since the turns were last assigned
	sampled uint64  // the number of measured downloads
	bytes   uint64  // sent in this measurement
}

type position struct {
	arrival uint64
	total   uint64 // bytes sent
	running bool
	endedAt time.Time
}

// An Entry is one download. Only Waiting may be called concurrently with its other methods.
type Entry struct {
	position
	queue     *Queue
	address   netip.Prefix
	wake      chan struct{} // signalled when running is set
	trickleAt time.Time     // the earliest time of the next trickle

	rank     int     // the number of older downloads to the same address
	weight   float64 // see weightOf
	bytes    uint64  // sent in this measurement
	measured bool    // it has been running throughout this measurement
}

// Join adds a download to the given address. The caller must call Leave.
func (q *Queue) Join(address netip.Prefix) *Entry {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.entries == nil {
		q.startLocked()
	}
	q.arrivals++
	e := &Entry{position: position{arrival: q.arrivals}, queue: q, address: address, wake: make(chan struct{}, 1), weight: 1}
	if old := q.vacated[address]; len(old) > 0 {
		e.position = old[len(old)-1]
		q.vacated[address] = old[:len(old)-1]
	}
	q.entries[e] = struct{}{}
	if e.running && q.free > -1 { // Its turn may have been passed on, so it borrows the next one.
		q.free -= e.weight
		return e
	}
	e.running = false
	q.waiting = append(q.waiting, e)
	q.grantLocked()
	return e
}

func (q *Queue) startLocked() {
	q.entries = make(map[*Entry]struct{})
	q.vacated = make(map[netip.Prefix][]position)
	q.limit = limit{turns: initialTurns, raised: true}
	q.free = initialTurns
	q.ticks = 0
	time.AfterFunc(tickInterval, q.tick)
}

// Leave ends the download, and passes its turn on.
func (e *Entry) Leave() {
	q := e.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.entries, e)
	if e.total < maxPositionBytes {
		e.endedAt = time.Now()
		q.vacated[e.address] = append(q.vacated[e.address], e.position)
	}
	if e.running {
		q.free += e.weight
		q.grantLocked()
	}
}

// Waiting reports whether the queue holds the download back.
func (e *Entry) Waiting() bool {
	e.queue.mu.Lock()
	defer e.queue.mu.Unlock()
	return !e.running
}

// Next waits until the download may send up to want bytes, and returns how many. The caller must flush
// an amount of TrickleBytes or less.
func (e *Entry) Next(ctx context.Context, want int) (int, error) {
	n := min(want, stepBytes)
	for !e.take(n) {
		select {
		case <-e.wake:
		case <-time.After(time.Until(e.trickleAt)):
			e.trickleAt = time.Now().Add(trickleInterval)
			return min(want, TrickleBytes), nil
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
	return n, nil
}

// take counts n bytes as sent, unless the download has to wait.
func (e *Entry) take(n int) bool {
	e.queue.mu.Lock()
	defer e.queue.mu.Unlock()
	if e.running {
		e.total += uint64(n)
		e.bytes += uint64(n)
		e.queue.bytes += uint64(n)
	}
	return e.running
}

// grantLocked gives the free turns to the first waiting downloads.
func (q *Queue) grantLocked() {
	for q.free > 0 && len(q.waiting) > 0 {
		e := q.waiting[0]
		q.waiting = q.waiting[1:]
		if _, present := q.entries[e]; !present {
			continue
		}
		e.running = true
		q.free -= e.weight
		select {
		case e.wake <- struct{}{}:
		default:
		}
	}
}

// tick begins or ends a measurement. It repeats until the queue is empty.
func (q *Queue) tick() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.entries) == 0 {
		q.entries = nil
		q.vacated = nil
		q.waiting = nil
		return
	}
	time.AfterFunc(tickInterval, q.tick)
	if q.ticks == 0 {
		q.beginMeasurementLocked()
	}
	if q.ticks == 0 || q.ticks < maxTicks && q.bytes > 0 && q.bytes < q.sampled*sampleBytes {
		q.ticks++
		return
	}
	q.limit = q.limit.next(q.bytes/q.ticks, max(q.free, 0), len(q.waiting) > 0)
	q.weighLocked()
	q.reorderLocked()
	q.expirePositionsLocked()
	q.ticks = 0
}

func (q *Queue) beginMeasurementLocked() {
	q.bytes = 0
	q.sampled = 0
	for e := range q.entries {
		e.bytes = 0
		e.measured = e.running
		if e.measured {
			q.sampled++
		}
	}
}

func (q *Queue) weighLocked() {
	var fastest uint64
	for e := range q.entries {
		fastest = max(fastest, e.bytes)
	}
	for e := range q.entries {
		if e.measured {
			e.weight = weightOf(e.weight, e.bytes, fastest)
		}
	}
}

// reorderLocked assigns all turns again. The first download of every address precedes the second of
// any, so that one client cannot fill the queue.
func (q *Queue) reorderLocked() {
	q.waiting = slices.SortedFunc(maps.Keys(q.entries), func(a, b *Entry) int { return cmp.Compare(a.arrival, b.arrival) })
	older := make(map[netip.Prefix]int)
	for _, e := range q.waiting {
		e.running = false
		e.rank = older[e.address]
		older[e.address]++
	}
	slices.SortStableFunc(q.waiting, func(a, b *Entry) int { return cmp.Compare(a.rank, b.rank) })
	q.free = q.limit.turns
	q.grantLocked()
}

func (q *Queue) expirePositionsLocked() {
	for address, positions := range q.vacated {
		q.vacated[address] = slices.DeleteFunc(positions, func(p position) bool { return time.Since(p.endedAt) > positionTTL })
		if len(q.vacated[address]) == 0 {
			delete(q.vacated, address)
		}
	}
}
