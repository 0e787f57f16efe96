package wasmbin

import (
	"encoding/binary"
	"unicode/utf8"
)

// A Reader decodes the numbers and strings in a part of a module.
type Reader struct {
	Data []byte
	At   int // the offset in Data of the next byte
	Base int // the offset of Data in the module, for errors
}

func (r *Reader) fail(kind error, format string, args ...any) {
	FailAt(r.Base+r.At, kind, format, args...)
}

// Done reports whether all bytes have been read.
func (r *Reader) Done() bool { return r.At >= len(r.Data) }

// Rest returns the unread bytes.
func (r *Reader) Rest() []byte { return r.Data[r.At:] }

// Byte reads one byte. It avoids a call of fail, so that the compiler inlines it.
func (r *Reader) Byte() byte {
	if r.At >= len(r.Data) {
		panic(&Error{Kind: ErrMalformed, Offset: r.Base + r.At, Detail: "unexpected end of data"})
	}
	r.At++
	return r.Data[r.At-1]
}

// Bytes reads n bytes without copying them.
func (r *Reader) Bytes(n uint32) []byte {
	if uint64(n) > uint64(len(r.Data)-r.At) {
		r.fail(ErrMalformed, "unexpected end of data")
	}
	r.At += int(n)
	return r.Data[r.At-int(n) : r.At : r.At]
}

// Text reads a length and that many bytes.
func (r *Reader) Text() string { return string(r.Bytes(r.U32())) }

func (r *Reader) name() string {
	name := r.Text()
	if !utf8.ValidString(name) {
		r.fail(ErrMalformed, "a name is not valid UTF-8")
	}
	return name
}

// part reads a length, and returns a reader of that many bytes.
func (r *Reader) part() Reader {
	data := r.Bytes(r.U32())
	return Reader{Data: data, Base: r.Base + r.At - len(data)}
}

// U32 reads an unsigned LEB128 integer.
func (r *Reader) U32() (v uint32) {
	for shift := uint(0); ; shift += 7 {
		b := r.Byte()
		if shift == 28 && b > 0x0f {
			r.fail(ErrMalformed, "LEB128 integer does not fit in 32 bits")
		}
		v |= uint32(b&0x7f) << shift
		if b < 0x80 {
			return v
		}
	}
}

// I32 reads a signed LEB128 integer.
func (r *Reader) I32() int32 { return int32(r.signed(32)) }

// U64 reads an unsigned LEB128 integer.
func (r *Reader) U64() uint64 {
	v, size := binary.Uvarint(r.Rest())
	if size <= 0 {
		r.fail(ErrMalformed, "LEB128 integer is incomplete, or does not fit in 64 bits")
	}
	r.At += size
	return v
}

// I64 reads a signed LEB128 integer.
func (r *Reader) I64() int64 { return r.signed(64) }

// signed reads a signed LEB128 integer of 32, 33 or 64 bits.
func (r *Reader) signed(bits uint) (v int64) {
	for shift := uint(0); shift < bits; shift += 7 {
		b := r.Byte()
		if b >= 0x80 {
			v |= int64(b&0x7f) << shift
			continue
		}
		top := int64(int8(b<<1) >> 1)
		if excess := top >> (bits - 1 - shift); excess == 0 || excess == -1 {
			return v | top<<shift
		}
		break
	}
	r.fail(ErrMalformed, "LEB128 integer does not fit in %d bits", bits)
	return 0
}

// count reads the length of a vector, each of whose elements has at least one byte.
func (r *Reader) count(limit int, noun string) int {
	n := r.U32()
	if uint64(n) > uint64(limit) {
		r.fail(ErrComplex, "%d %s exceed the limit of %d", n, noun, limit)
	}
	if int(n) > len(r.Rest()) {
		r.fail(ErrMalformed, "%d %s are declared, but only %d bytes remain", n, noun, len(r.Rest()))
	}
	return int(n)
}

// index reads an index that must be less than count.
func (r *Reader) index(count int, noun string) uint32 {
	n := r.U32()
	if int64(n) >= int64(count) {
		r.fail(ErrMalformed, "%s index %d is out of range (count is %d)", noun, n, count)
	}
	return n
}

func (r *Reader) zero() {
	if r.Byte() != 0 {
		r.fail(ErrUnsupported, "reserved byte is not zero")
	}
}
