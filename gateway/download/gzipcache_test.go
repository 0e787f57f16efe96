package download

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"crypto/sha256"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var text = bytes.Repeat([]byte("0123456789"), 100_000)

// countingCache counts the blobs that a cache reads.
type countingCache struct {
	*GzipCache
	reads atomic.Int32
}

func (c *countingCache) get(blob []byte) []byte {
	data, release := c.Get(sha256.Sum256(blob), int64(len(blob)), func() (io.ReadCloser, error) {
		c.reads.Add(1)
		return io.NopCloser(bytes.NewReader(blob)), nil
	})
	release()
	return data
}

func decode(t *testing.T, data []byte) []byte {
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		t.Error(err)
		return nil
	}
	plain, _ := io.ReadAll(r) // The data may be only the start of a stream.
	return plain
}

func TestBlobIsCompressedOnceAndOnlyIfThatPays(t *testing.T) {
	c := &countingCache{GzipCache: NewGzipCache(10e6)}
	noise := make([]byte, minBytes)
	rand.Read(noise)
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			if !bytes.Equal(decode(t, c.get(text)), text) || c.get(noise) != nil {
				t.Error("want the text to be compressed, and the noise not")
			}
		})
	}
	all.Wait()
	if n := c.reads.Load(); n != 2 {
		t.Errorf("%d compressions, want 2", n)
	}
}

func TestEachTrickleCanBeDecoded(t *testing.T) {
	data := (&countingCache{GzipCache: NewGzipCache(10e6)}).get(text)
	before := 0
	for i := 1; i < 8; i++ {
		n := len(decode(t, data[:i*TrickleBytes]))
		if n <= before || n > 32<<10 {
			t.Fatalf("portion %d takes the plain content from %d to %d bytes", i, before, n)
		}
		before = n
	}
}

func TestSlowCompressionServesOnlyLaterRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &countingCache{GzipCache: NewGzipCache(10e6)}
		proceed := make(chan struct{})
		data, release := c.Get(sha256.Sum256(text), int64(len(text)), func() (io.ReadCloser, error) {
			<-proceed
			return io.NopCloser(bytes.NewReader(text)), nil
		})
		release()
		if data != nil || c.get(text) != nil {
			t.Error("got data before the compression")
		}
		close(proceed)
		if !bytes.Equal(decode(t, c.get(text)), text) || c.reads.Load() != 0 {
			t.Error("the first compression was not used")
		}
	})
}

func TestFullCacheWaitsForIdleEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &countingCache{GzipCache: NewGzipCache(int64(len(text)) + entryBytes)}
		_, release := c.Get(sha256.Sum256(text), int64(len(text)), func() (io.ReadCloser, error) { return nil, io.ErrClosedPipe })
		release()
		if c.get(text) == nil || c.get(text[1:]) != nil {
			t.Error("want only the first blob to be compressed, despite its earlier failure")
		}
		time.Sleep(idleTimeout + time.Second)
		if c.get(text[1:]) == nil {
			t.Error("the idle blob still occupies the cache")
		}
	})
}
