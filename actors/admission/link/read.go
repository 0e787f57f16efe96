package link

import (
	"fmt"

	"github.com/shardy-network/orchestrator/actors/admission/wasm"
)

// reader decodes the bytes of a module. On malformed input it panics with a *wasm.Error, which
// catchRefusal recovers.
type reader struct {
	b  []byte
	at int
}

func fail(kind error, format string, args ...any) {
	panic(&wasm.Error{Kind: kind, Offset: -1, Detail: fmt.Sprintf(format, args...)})
}

func (r *reader) done() bool { return r.at >= len(r.b) }

func (r *reader) byte() byte {
	if r.done() {
		fail(wasm.ErrMalformed, "unexpected end of data")
	}
	r.at++
	return r.b[r.at-1]
}

func (r *reader) readBytes(n uint32) []byte {
	if uint64(n) > uint64(len(r.b)-r.at) {
		fail(wasm.ErrMalformed, "unexpected end of data")
	}
	r.at += int(n)
	return r.b[r.at-int(n) : r.at]
}

func (r *reader) text() string { return string(r.readBytes(r.u32())) }

func (r *reader) u32() uint32 {
	var v uint64
	for shift := 0; shift < 35; shift += 7 {
		b := r.byte()
		if v |= uint64(b&0x7f) << shift; b < 0x80 {
			if v > 1<<32-1 {
				break
			}
			return uint32(v)
		}
	}
	fail(wasm.ErrMalformed, "LEB128 integer does not fit in 32 bits")
	return 0
}

func (r *reader) signed() int64 {
	var v int64
	for shift := 0; shift < 70; shift += 7 {
		b := r.byte()
		if v |= int64(b&0x7f) << shift; b < 0x80 {
			if shift+7 < 64 && b&0x40 != 0 {
				v |= -1 << (shift + 7)
			}
			return v
		}
	}
	fail(wasm.ErrMalformed, "LEB128 integer does not fit in 64 bits")
	return 0
}

// index reads an index and checks that it is less than limit.
func (r *reader) index(limit int, noun string) uint32 {
	n := r.u32()
	if uint64(n) >= uint64(limit) {
		fail(wasm.ErrMalformed, "%s index %d is out of range (count is %d)", noun, n, limit)
	}
	return n
}

func u32(b []byte, v uint32) []byte {
	for ; v >= 0x80; v >>= 7 {
		b = append(b, byte(v)|0x80)
	}
	return append(b, byte(v))
}

func signed(b []byte, v int64) []byte {
	for {
		low := byte(v & 0x7f)
		if v >>= 7; v == 0 && low&0x40 == 0 || v == -1 && low&0x40 != 0 {
			return append(b, low)
		}
		b = append(b, low|0x80)
	}
}

func text(b []byte, s string) []byte { return append(u32(b, uint32(len(s))), s...) }
