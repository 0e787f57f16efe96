package gateway

import (
	"math/bits"
	"sync"
)

const (
	metaBuffer = 4 << 10 // initial buffer size for a message without its payload
	minClass   = 10      // 1 KiB
	maxClass   = 22      // 4 MiB; larger buffers are not pooled
)

// buffer is a byte slice that belongs to the pool of its size class. Class n holds slices of 1<<n
// bytes.
type buffer struct {
	b     []byte
	class int
}

var bufferPools [maxClass + 1]sync.Pool

// getBuffer returns a buffer of at least n bytes.
func getBuffer(n int) *buffer {
	class := minClass
	if n > 1<<minClass {
		class = bits.Len(uint(n - 1))
	}
	if class > maxClass {
		return &buffer{b: make([]byte, n), class: class}
	}
	if b, ok := bufferPools[class].Get().(*buffer); ok {
		return b
	}
	return &buffer{b: make([]byte, 1<<class), class: class}
}

// releaseBuffer returns b to its pool. It does nothing if b is nil.
func releaseBuffer(b *buffer) {
	if b != nil && b.class <= maxClass {
		bufferPools[b.class].Put(b)
	}
}
