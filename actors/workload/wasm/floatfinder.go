package wasm

import (
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// A floatFinder follows the instructions of a function, and tells whether a value may be a float or a vector. It does
// not check types, and errs towards yes.
type floatFinder struct {
	code    *wasmbin.Code
	globals bool // some global is not an integer
	seen    bool // an earlier instruction may have pushed a float or a vector
}

func isInteger(t byte) bool { return t == wasmbin.I32 || t == wasmbin.I64 }

func (x *floatFinder) visit(i *wasmbin.Instruction) {
	switch {
	case x.seen:
	case i.Op == op.LocalGet:
		x.seen = !isInteger(x.code.LocalType(i.Index))
	case i.Op == op.GlobalGet:
		x.seen = x.globals
	case i.IsCall():
		x.seen = strings.Trim(x.code.Effect(i).Results, wasmbin.Types(wasmbin.I32, wasmbin.I64)) != ""
	default:
		x.seen = i.Op == op.Vector || isScalarFloat(i.Op)
	}
}

// mayBeOnTop reports whether the value that the latest instruction has pushed may be a float or a vector.
func (x *floatFinder) mayBeOnTop() bool {
	switch next := x.code.Peek(x.code.At); {
	case next.Op == op.LocalSet, next.Op == op.LocalTee:
		return x.seen && !isInteger(x.code.LocalType(next.Index))
	case next.Op >= op.I32Load && next.Op <= op.I64Store,
		next.Op >= op.I32IsZero && next.Op <= op.I64ExtendU && !isScalarFloat(next.Op):
		return false // The next instruction takes an address or an integer.
	}
	return x.seen
}
