// Package wasm forwards to actors/workload/wasm.
//
// Deprecated: Import github.com/shardy-network/orchestrator/actors/workload/wasm instead.
package wasm

import (
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// These are the types of package wasm.
type (
	Class       = wasm.Class
	Error       = wasm.Error
	Info        = wasm.Info
	Limits      = wasm.Limits
	Options     = wasm.Options
	Parts       = wasm.Parts
	Range       = wasm.Range
	Segment     = wasm.Segment
	VectorPlace = wasm.VectorPlace
)

// These are the constants of package wasm.
const (
	Float           = wasm.Float
	FloatVector     = wasm.FloatVector
	FuelFunction    = wasm.FuelFunction
	FuelGlobal      = wasm.FuelGlobal
	Integer         = wasm.Integer
	ResetFunction   = wasm.ResetFunction
	RewriterVersion = wasm.RewriterVersion
)

// These are copies of the variables of package wasm, so assigning to them has no effect there.
var (
	ErrComplex     = wasm.ErrComplex
	ErrExports     = wasm.ErrExports
	ErrImports     = wasm.ErrImports
	ErrMalformed   = wasm.ErrMalformed
	ErrMemory      = wasm.ErrMemory
	ErrRecursion   = wasm.ErrRecursion
	ErrRelaxedSIMD = wasm.ErrRelaxedSIMD
	ErrReserved    = wasm.ErrReserved
	ErrSegment     = wasm.ErrSegment
	ErrStart       = wasm.ErrStart
	ErrTable       = wasm.ErrTable
	ErrThreads     = wasm.ErrThreads
	ErrTooLarge    = wasm.ErrTooLarge
	ErrUnsupported = wasm.ErrUnsupported
)

// AppendSigned calls [wasm.AppendSigned].
func AppendSigned(b []byte, v int64) []byte {
	return wasm.AppendSigned(b, v)
}

// InexactVectors calls [wasm.InexactVectors].
func InexactVectors(m *wasmbin.Module, f int, spend func(int)) map[VectorPlace]byte {
	return wasm.InexactVectors(m, f, spend)
}

// Lint calls [wasm.Lint].
func Lint(b []byte, limits Limits) (Info, error) {
	return wasm.Lint(b, limits)
}

// MakePortable calls [wasm.MakePortable].
func MakePortable(b []byte, maxBytes int) ([]byte, bool) {
	return wasm.MakePortable(b, maxBytes)
}

// Name calls [wasm.Name].
func Name(module []byte) [32]byte {
	return wasm.Name(module)
}

// Portable calls [wasm.Portable].
func Portable(b []byte) bool {
	return wasm.Portable(b)
}

// Reusable calls [wasm.Reusable].
func Reusable(b []byte, limits Limits) (reusable []byte, data []Range, ok bool) {
	return wasm.Reusable(b, limits)
}

// Rewrite calls [wasm.Rewrite].
func Rewrite(b []byte, options Options) ([]byte, error) {
	return wasm.Rewrite(b, options)
}

// Separate calls [wasm.Separate].
func Separate(b []byte, limits Limits) (*Parts, bool) {
	return wasm.Separate(b, limits)
}
