// Package onnx forwards to actors/workload/inference/onnx.
//
// Deprecated: Import github.com/shardy-network/orchestrator/actors/workload/inference/onnx instead.
package onnx

import (
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// These are the types of package onnx.
type (
	Attribute = onnx.Attribute
	Dim       = onnx.Dim
	Error     = onnx.Error
	Graph     = onnx.Graph
	Kind      = onnx.Kind
	Model     = onnx.Model
	Node      = onnx.Node
	Tensor    = onnx.Tensor
	Type      = onnx.Type
	Value     = onnx.Value
)

// These are the constants of package onnx.
const (
	Body     = onnx.Body
	Bool     = onnx.Bool
	Float    = onnx.Float
	Float16  = onnx.Float16
	Float32  = onnx.Float32
	Float64  = onnx.Float64
	Floats   = onnx.Floats
	Int      = onnx.Int
	Int16    = onnx.Int16
	Int32    = onnx.Int32
	Int64    = onnx.Int64
	Int8     = onnx.Int8
	Ints     = onnx.Ints
	MaxBytes = onnx.MaxBytes
	String   = onnx.String
	Text     = onnx.Text
	Texts    = onnx.Texts
	Uint16   = onnx.Uint16
	Uint32   = onnx.Uint32
	Uint64   = onnx.Uint64
	Uint8    = onnx.Uint8
	Weight   = onnx.Weight
)

// Filled calls [onnx.Filled].
func Filled(kind Type, dims []int64, number float64) (*Tensor, error) {
	return onnx.Filled(kind, dims, number)
}

// Read calls [onnx.Read].
func Read(b []byte) (m *Model, err error) {
	return onnx.Read(b)
}

// RoundToFloat16 calls [onnx.RoundToFloat16].
func RoundToFloat16(x float64) float64 {
	return onnx.RoundToFloat16(x)
}
