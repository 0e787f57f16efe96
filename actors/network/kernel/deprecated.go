// Package kernel forwards to actors/workload/inference/interpreter.
//
// Deprecated: Import github.com/shardy-network/orchestrator/actors/workload/inference/interpreter instead.
package kernel

import (
	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
)

// These are the types of package interpreter.
type (
	Failure  = interpreter.Failure
	TooLarge = interpreter.TooLarge
)

// These are the constants of package interpreter.
const (
	File      = interpreter.File
	MaxInside = interpreter.MaxInside
	MaxPlan   = interpreter.MaxPlan
)

// Interpreter calls [interpreter.Interpreter].
func Interpreter(needs int64) (module []byte, memory uint64) {
	return interpreter.Interpreter(needs)
}

// ParseFailure calls [interpreter.ParseFailure].
func ParseFailure(stderr string) (f Failure, ok bool) {
	return interpreter.ParseFailure(stderr)
}

// Program calls [interpreter.Program].
func Program(plan []byte, needs int64) (module []byte, memory uint64, err error) {
	return interpreter.Program(plan, needs)
}

// Shared calls [interpreter.Shared].
func Shared(needs int64) (module []byte, memory uint64) {
	return interpreter.Shared(needs)
}
