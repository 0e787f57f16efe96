package native

import "bytes"

// A Fallback is a reason why the module computes steps that have a native form, or a set of such reasons. A fallback
// costs time, and does not change the result.
type Fallback byte

// The reasons for a fallback.
const (
	Divergence Fallback = 1 << iota
	SpecialValues
	ManyShapes
	DamagedMemory
	UnknownCode
	NoVectors
)

var fallbackTexts = map[Fallback]string{
	Divergence:    "a native kernel's result differed from the module's, which indicates a fault in Shardy or the CPU",
	SpecialValues: "a step has a NaN, an infinity or a very large value",
	ManyShapes:    "the model has too many different steps",
	DamagedMemory: "the plan has damaged the interpreter's memory",
	UnknownCode:   "the model's interpreter comes from another release",
	NoVectors:     "the CPU has neither AVX2 nor AVX-512",
}

// String describes a single reason.
func (f Fallback) String() string { return fallbackTexts[f] }

// IsPlan reports whether data starts like the plan of a network.
func IsPlan(data []byte) bool { return bytes.HasPrefix(data, []byte("SHN2")) }
