package toolchain

import (
	"bytes"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// zeroBlockBytes is the size of the blocks that omitZeros examines. It keeps the number of segments far below the
// limits of engines.
const zeroBlockBytes = 16 << 10

// omitZeros removes the long runs of zeros from a linked program's data, because a new memory is zero anyway. The linker
// writes out the whole of an array with a partial initialiser, and of every thread-local one.
func omitZeros(m *wasmbin.Module) {
	var parts []wasmbin.Segment
	for _, s := range m.Data {
		if s.Passive { // The code refers to the segments by their indices.
			return
		}
		parts = append(parts, nonzeroParts(s)...)
	}
	if dataBytes(m.Data)-dataBytes(parts) >= zeroBlockBytes {
		m.Data = parts
	}
}

func dataBytes(segments []wasmbin.Segment) (sum int) {
	for _, s := range segments {
		sum += len(s.Bytes)
	}
	return sum
}

// nonzeroParts returns the parts of a segment that lie between its blocks of zeros.
func nonzeroParts(s wasmbin.Segment) (parts []wasmbin.Segment) {
	start := 0
	keepUpTo := func(end int) {
		if start < end {
			parts = append(parts, wasmbin.Segment{Address: s.Address + uint32(start), Bytes: s.Bytes[start:end]})
		}
	}
	zeros := make([]byte, zeroBlockBytes)
	for at := 0; at < len(s.Bytes); at += zeroBlockBytes {
		if bytes.HasPrefix(s.Bytes[at:], zeros) {
			keepUpTo(at)
			start = at + zeroBlockBytes
		}
	}
	keepUpTo(len(bytes.TrimRight(s.Bytes, "\x00")))
	return parts
}
