// Package plan forwards to actors/workload/inference/plan.
//
// Deprecated: Import github.com/shardy-network/orchestrator/actors/workload/inference/plan instead.
package plan

import (
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// These are the types of package plan.
type (
	Arg      = plan.Arg
	Encoding = plan.Encoding
	Error    = plan.Error
	Listed   = plan.Listed
	Listing  = plan.Listing
	Network  = plan.Network
	Options  = plan.Options
	Pixels   = plan.Pixels
	Plan     = plan.Plan
	Port     = plan.Port
	Step     = plan.Step
)

// These are the constants of package plan.
const (
	Absolute          = plan.Absolute
	Bytes             = plan.Bytes
	Clip              = plan.Clip
	Combine           = plan.Combine
	Copy              = plan.Copy
	DividedSwish      = plan.DividedSwish
	Float32           = plan.Float32
	Float64           = plan.Float64
	HardSigmoid       = plan.HardSigmoid
	HardSwish         = plan.HardSwish
	Int64             = plan.Int64
	Leaky             = plan.Leaky
	Magic             = plan.Magic
	MaxEvaluatedBytes = plan.MaxEvaluatedBytes
	Negate            = plan.Negate
	Pool              = plan.Pool
	Reciprocal        = plan.Reciprocal
	Reduce            = plan.Reduce
	Round             = plan.Round
	Scaled            = plan.Scaled
	UnknownString     = plan.UnknownString
	VariantPort       = plan.VariantPort
	Whole             = plan.Whole
)

// EncodingOf calls [plan.EncodingOf].
func EncodingOf(t onnx.Type) Encoding {
	return plan.EncodingOf(t)
}

// Inputs calls [plan.Inputs].
func Inputs(m *onnx.Model) (in []onnx.Value) {
	return plan.Inputs(m)
}

// List calls [plan.List].
func List(m *onnx.Model, sizes map[string][]int, pixels *Pixels) (*Listing, error) {
	return plan.List(m, sizes, pixels)
}

// Make calls [plan.Make].
func Make(m *onnx.Model, sizes map[string][]int) (p *Plan, err error) {
	return plan.Make(m, sizes)
}

// MakeForPixels calls [plan.MakeForPixels].
func MakeForPixels(m *onnx.Model, sizes map[string][]int, pixels *Pixels) (*Plan, error) {
	return plan.MakeForPixels(m, sizes, pixels)
}

// Obstacles calls [plan.Obstacles].
func Obstacles(m *onnx.Model) []*Error {
	return plan.Obstacles(m)
}

// Operators calls [plan.Operators].
func Operators() []string {
	return plan.Operators()
}

// Prepare calls [plan.Prepare].
func Prepare(m *onnx.Model, sizes map[string][]int, pixels *Pixels) (*Network, error) {
	return plan.Prepare(m, sizes, pixels)
}

// Shape calls [plan.Shape].
func Shape(v onnx.Value) string {
	return plan.Shape(v)
}
