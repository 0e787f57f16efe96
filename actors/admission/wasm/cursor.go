package wasm

// cursor reads a part of a module. After the first failure it keeps that error and returns zero
// values, so loops need to check for an error only once per element.
type cursor struct {
	b    []byte
	at   int
	base int // offset of b in the module
	err  error
}

func (c *cursor) fail(kind error, format string, args ...any) {
	if c.err == nil {
		c.err = refuse(kind, c.base+c.at, format, args...)
	}
	c.at = len(c.b)
}

func (c *cursor) ok() bool { return c.err == nil }

func (c *cursor) done() bool { return c.at >= len(c.b) }

func (c *cursor) byte() byte {
	if c.at >= len(c.b) {
		c.fail(ErrMalformed, "unexpected end of data")
		return 0
	}
	c.at++
	return c.b[c.at-1]
}

func (c *cursor) readBytes(n uint32) []byte {
	if uint64(n) > uint64(len(c.b)-c.at) {
		c.fail(ErrMalformed, "unexpected end of data")
		return nil
	}
	c.at += int(n)
	return c.b[c.at-int(n) : c.at]
}

// u32 reads an unsigned LEB128 number.
func (c *cursor) u32() uint32 {
	var v uint32
	for shift := 0; shift < 35; shift += 7 {
		b := c.byte()
		if shift == 28 && b > 0x0f {
			break
		}
		v |= uint32(b&0x7f) << shift
		if b < 0x80 {
			return v
		}
	}
	c.fail(ErrMalformed, "LEB128 integer does not fit in 32 bits")
	return 0
}

// signed reads a signed LEB128 integer of at most the given width, which is 32, 33 or 64 bits.
func (c *cursor) signed(bits int) int64 {
	var v int64
	for shift := 0; shift < bits; shift += 7 {
		b := c.byte()
		v |= int64(b&0x7f) << shift
		if b >= 0x80 {
			continue
		}
		if shift+7 < 64 && b&0x40 != 0 {
			v |= -1 << (shift + 7)
		}
		if bits < 64 && (v < -1<<(bits-1) || v >= 1<<(bits-1)) {
			break
		}
		return v
	}
	c.fail(ErrMalformed, "LEB128 integer does not fit in %d bits", bits)
	return 0
}

// count reads the length of a vector. It fails with kind if the length exceeds limit, and with
// ErrMalformed if fewer bytes remain than there are elements.
func (c *cursor) count(limit int, kind error, noun string) int {
	n := c.u32()
	if uint64(n) > uint64(limit) {
		c.fail(kind, "%d %s exceed the limit of %d", n, noun, limit)
		return 0
	}
	if uint64(n) > uint64(len(c.b)-c.at) {
		c.fail(ErrMalformed, "%d %s are declared, but only %d bytes remain", n, noun, len(c.b)-c.at)
		return 0
	}
	return int(n)
}

// index reads an index and checks that it is less than limit.
func (c *cursor) index(limit int, noun string) uint32 {
	n := c.u32()
	if int64(n) >= int64(limit) {
		c.fail(ErrMalformed, "%s index %d is out of range (count is %d)", noun, n, max(limit, 0))
		return 0
	}
	return n
}

func (c *cursor) zero() {
	if c.byte() != 0 && c.ok() {
		c.fail(ErrUnsupported, "reserved byte is not zero")
	}
}

func appendU32(b []byte, v uint32) []byte {
	for v >= 0x80 {
		b = append(b, byte(v)|0x80)
		v >>= 7
	}
	return append(b, byte(v))
}

// AppendSigned appends v to b in signed LEB128 encoding.
func AppendSigned(b []byte, v int64) []byte {
	for {
		low := byte(v & 0x7f)
		v >>= 7
		if v == 0 && low&0x40 == 0 || v == -1 && low&0x40 != 0 {
			return append(b, low)
		}
		b = append(b, low|0x80)
	}
}
