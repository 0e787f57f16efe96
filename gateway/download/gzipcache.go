package download

import (
	"bytes"
	"io"
	"sync"
	"time"

	"github.com/klauspost/compress/gzip"
)

// This file keeps compressed copies of blobs in memory, so that a blob is compressed once
// however many workers download it.
//
// A full cache evicts nothing, and further blobs stay uncompressed. Workers read the parts of shared data
// in order, so eviction could cause a compression for every request.

const (
	// Only blobs from minBytes to maxBytes are compressed.
	minBytes, maxBytes = 64 << 10, 64 << 20
	// entryBytes is charged for every entry, which bounds the number of those without data.
	entryBytes = 1 << 10
	// idleTimeout is how long an entry stays after its last use.
	idleTimeout = 10 * time.Minute
	// maxWait limits how long a request waits for a compression. A worker gives up a download that begins too late,
	// and then fails its task.
	maxWait = 5 * time.Second
)

// A GzipCache is safe for concurrent use.
type GzipCache struct {
	compressing sync.Mutex // limits compression to one core

	mu      sync.Mutex
	free    int64               // in bytes; guarded by mu
	entries map[[32]byte]*entry // guarded by mu
}

type entry struct {
	size int64         // of the blob, in bytes
	once sync.Once     // starts the compression
	done chan struct{} // closed when data and err are set
	data []byte
	err  error // guarded by Cache.mu

	charged int64       // in bytes; guarded by Cache.mu
	users   int         // guarded by Cache.mu
	idle    *time.Timer // guarded by Cache.mu
}

// NewGzipCache returns a cache that holds up to capacity bytes, including the copies that are being sent.
func NewGzipCache(capacity int64) *GzipCache {
	return &GzipCache{free: capacity, entries: make(map[[32]byte]*entry)}
}

// Get returns the gzip encoding of a blob of the given size, which open reads if necessary. It returns nil
// if compression saves less than a tenth, or if the blob cannot be read or cached. The caller must call
// release when it has sent the data.
//
// Get also returns nil after five seconds. The compression then continues for later calls, so open may be called after
// Get has returned.
func (c *GzipCache) Get(sum [32]byte, size int64, open func() (io.ReadCloser, error)) (data []byte, release func()) {
	e := c.acquire(sum, size)
	if e == nil {
		return nil, func() {}
	}
	e.once.Do(func() {
		c.acquire(sum, size) // The entry must stay until its compression has ended.
		go c.fill(sum, e, open)
	})
	select {
	case <-e.done:
		data = e.data
	case <-time.After(maxWait):
	}
	return data, func() { c.release(sum, e) }
}

// fill compresses the blob of an entry, and then releases that.
func (c *GzipCache) fill(sum [32]byte, e *entry, open func() (io.ReadCloser, error)) {
	defer close(e.done)
	defer c.release(sum, e)
	data, err := c.compress(e.size, open)
	c.mu.Lock()
	defer c.mu.Unlock()
	e.data = data
	e.err = err
	saved := e.size - int64(len(data))
	e.charged -= saved
	c.free += saved
}

func (c *GzipCache) acquire(sum [32]byte, size int64) *entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[sum]
	if e == nil {
		if size < minBytes || size > maxBytes || size+entryBytes > c.free {
			return nil
		}
		e = &entry{size: size, done: make(chan struct{}), charged: size + entryBytes}
		e.idle = time.AfterFunc(idleTimeout, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.removeUnusedLocked(sum, e)
		})
		c.entries[sum] = e
		c.free -= e.charged
	}
	if e.size != size { // The stored blob is damaged, which the store learns only if the caller reads it.
		return nil
	}
	e.users++
	return e
}

func (c *GzipCache) release(sum [32]byte, e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.users--
	e.idle.Reset(idleTimeout)
	if e.err != nil {
		c.removeUnusedLocked(sum, e)
	}
}

func (c *GzipCache) removeUnusedLocked(sum [32]byte, e *entry) {
	if e.users == 0 && c.entries[sum] == e {
		e.idle.Stop()
		delete(c.entries, sum)
		c.free += e.charged
	}
}

func (c *GzipCache) compress(size int64, open func() (io.ReadCloser, error)) ([]byte, error) {
	c.compressing.Lock()
	defer c.compressing.Unlock()
	content, err := open()
	if err != nil {
		return nil, err
	}
	defer content.Close()
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	// A download that waits for its turn receives a few bytes at a time. The start of the stream has
	// blocks so small that the worker can decode something from each portion, and sees no stall.
	const block = TrickleBytes / 2
	// Each flush writes several bytes, so this loop reads only a small part of the blob.
	for int64(out.Len()) < size/256 {
		if _, err := io.CopyN(w, content, block); err != nil {
			return nil, err
		}
		if err := w.Flush(); err != nil {
			return nil, err
		}
	}
	if _, err := io.Copy(w, content); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil || int64(out.Len()) > size-size/10 {
		return nil, err
	}
	return bytes.Clone(out.Bytes()), nil
}
