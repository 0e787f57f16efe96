package wasm

import (
	"sort"
	"strings"
)

// A floatFinder follows the instructions of a function, and tells whether a value may be a float or a vector. It does
// not check types, and errs towards yes.
type floatFinder struct {
	module *module
	params string
	ends   []uint64 // for each declaration of locals, the index after its last local
	types  []byte   // the type of each declaration
	seen   bool     // an earlier instruction may have pushed a float or a vector
}

// newFloatFinder requires that openBody has accepted the declarations.
func (m *module) newFloatFinder(f int, declarations []byte) *floatFinder {
	x := &floatFinder{module: m, params: m.types[m.functions[f]].params}
	c := &cursor{b: declarations}
	end := uint64(len(x.params))
	for range c.u32() {
		end += uint64(c.u32())
		x.ends = append(x.ends, end)
		x.types = append(x.types, c.byte())
	}
	return x
}

func isInteger(t byte) bool { return t == typeI32 || t == typeI64 }

func (s signature) returnsIntegers() bool { return strings.Trim(s.results, "\x7f\x7e") == "" }

func (x *floatFinder) isIntegerLocal(index uint32) bool {
	if uint64(index) < uint64(len(x.params)) {
		return isInteger(x.params[index])
	}
	n := sort.Search(len(x.ends), func(n int) bool { return x.ends[n] > uint64(index) })
	return n < len(x.types) && isInteger(x.types[n])
}

func (x *floatFinder) visit(i instruction) {
	switch m := x.module; {
	case x.seen:
	case i.op == opLocalGet:
		x.seen = !x.isIntegerLocal(i.arg)
	case i.op == opGlobalGet:
		x.seen = m.floatGlobals
	case i.op == opCall:
		x.seen = !m.types[m.functions[i.arg]].returnsIntegers()
	case i.op == opCallIndirect:
		x.seen = !m.types[i.arg].returnsIntegers()
	default:
		x.seen = i.op == opVector || isScalarFloat(i.op)
	}
}

// mayBeOnTop reports whether the value that the latest instruction has pushed may be a float or a vector. rest is the
// code after that instruction.
func (x *floatFinder) mayBeOnTop(rest []byte) bool {
	next := cursor{b: rest}
	switch op := next.byte(); {
	case op == opLocalSet, op == opLocalTee:
		return x.seen && !x.isIntegerLocal(next.u32())
	case op >= opI32Load && op <= opI64Store, op >= opI32IsZero && op <= opI64ExtendU && !isScalarFloat(op):
		return false // The next instruction takes an address or an integer.
	}
	return x.seen
}
