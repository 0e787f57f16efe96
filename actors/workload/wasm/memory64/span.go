package memory64

import (
	"math"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// A span is a range that contains an integer, as a signed number. The zero value contains every number.
type span struct {
	bounded   bool
	low, high int64
}

// maxBound limits the ends of a span, so that computing with them cannot overflow.
const maxBound = 1 << 40

func between(low, high int64) span {
	if low < -maxBound || high > maxBound {
		return span{}
	}
	return span{bounded: true, low: low, high: high}
}

func exactly(n int64) span { return between(n, n) }

func (s span) isConstant() bool { return s.bounded && s.low == s.high }

func (s span) isNatural() bool { return s.bounded && s.low >= 0 }

// truncatesSafely reports whether every number of the span either fits in 32 bits, or is negative and so small that its lower
// half lies beyond the largest memory. The second case covers a field before a valid address, and a new stack frame.
func (s span) truncatesSafely() bool {
	return s.bounded && s.low > MaxMemory-1<<32 && s.high <= math.MaxUint32
}

func (s span) intersect(t span) span {
	if !s.bounded {
		return t
	}
	return between(max(s.low, t.low), min(s.high, t.high))
}

func (s span) add(t span) span {
	if !s.bounded || !t.bounded {
		return span{}
	}
	return between(s.low+t.low, s.high+t.high)
}

func (s span) negate() span { return span{bounded: s.bounded, low: -s.high, high: -s.low} }

func (s span) multiply(t span) span {
	const maxFactor = 1 << 20
	if !s.bounded || !t.isConstant() || t.low < 0 || t.low > maxFactor {
		return span{}
	}
	return between(s.low*t.low, s.high*t.low)
}

func (s span) shiftLeft(t span) span {
	if !t.isConstant() || t.low < 0 || t.low >= 32 {
		return span{}
	}
	return s.multiply(exactly(1 << t.low))
}

func (s span) and(t span) span {
	switch {
	case t.isNatural():
		return between(0, t.high)
	case s.isNatural():
		return between(0, s.high)
	}
	return span{}
}

// asI32 returns the span of a result with 32 bits, which may have wrapped.
func (s span) asI32() span {
	if s.low < math.MinInt32 || s.high > math.MaxInt32 {
		return span{}
	}
	return s
}

// resultSpan returns the span of an instruction's result. top is its last operand, and below is the one before that.
func resultSpan(opcode byte, below, top span) span {
	switch opcode {
	case op.I32Load8U, op.I64Load8U:
		return between(0, math.MaxUint8)
	case op.I32Load16U, op.I64Load16U:
		return between(0, math.MaxUint16)
	case op.I64Load32U:
		return between(0, math.MaxUint32)
	case op.I64Add:
		return below.add(top)
	case op.I64Sub:
		return below.add(top.negate())
	case op.I64Mul:
		return below.multiply(top)
	case op.I64Shl:
		return below.shiftLeft(top)
	case op.I32Shl:
		return below.shiftLeft(top).asI32()
	case op.I32And, op.I64And:
		return below.and(top)
	case op.I32Wrap:
		return top.asI32()
	case op.I64ExtendS:
		return top
	case op.I64ExtendU:
		if top.isNatural() {
			return top
		}
		return between(0, math.MaxUint32)
	}
	return span{}
}
