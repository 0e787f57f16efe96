// Package kernel forwards to actors/workload/wgsl.
//
// Deprecated: Import github.com/shardy-network/orchestrator/actors/workload/wgsl instead.
package kernel

import (
	"iter"

	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
)

// These are the types of package wgsl.
type (
	Buffer = wgsl.Buffer
	Error  = wgsl.Error
	Kernel = wgsl.Kernel
	Named  = wgsl.Named
	Pass   = wgsl.Pass
	Plan   = wgsl.Plan
)

// These are the constants of package wgsl.
const (
	MaxBuffer   = wgsl.MaxBuffer
	MaxBuffers  = wgsl.MaxBuffers
	MaxBytes    = wgsl.MaxBytes
	MaxCost     = wgsl.MaxCost
	MaxExpanded = wgsl.MaxExpanded
	MaxGroup    = wgsl.MaxGroup
	MaxMemory   = wgsl.MaxMemory
	MaxPasses   = wgsl.MaxPasses
	MaxResult   = wgsl.MaxResult
	MaxShared   = wgsl.MaxShared
	MaxTurn     = wgsl.MaxTurn
	Section     = wgsl.Section
)

// These are copies of the variables of package wgsl, so assigning to them has no effect there.
var (
	ErrRefused = wgsl.ErrRefused
)

// Fits calls [wgsl.Fits].
func Fits(part []byte, result []byte, words []int) bool {
	return wgsl.Fits(part, result, words)
}

// Is calls [wgsl.Is].
func Is(b []byte) bool {
	return wgsl.Is(b)
}

// Of calls [wgsl.Of].
func Of(module []byte) *Kernel {
	return wgsl.Of(module)
}

// Parse calls [wgsl.Parse].
func Parse(text []byte) (k *Kernel, err error) {
	return wgsl.Parse(text)
}

// PlanIn calls [wgsl.PlanIn].
func PlanIn(module []byte) []byte {
	return wgsl.PlanIn(module)
}

// Sample calls [wgsl.Sample].
func Sample(seed uint64) (*Kernel, []byte) {
	return wgsl.Sample(seed)
}

// SampleShared calls [wgsl.SampleShared].
func SampleShared(seed uint64) (*Kernel, []byte) {
	return wgsl.SampleShared(seed)
}

// SampleText calls [wgsl.SampleText].
func SampleText(seed uint64, try uint64) string {
	return wgsl.SampleText(seed, try)
}

// Samples calls [wgsl.Samples].
func Samples() iter.Seq2[*Kernel, []byte] {
	return wgsl.Samples()
}

// SharedText calls [wgsl.SharedText].
func SharedText(seed uint64, try uint64) string {
	return wgsl.SharedText(seed, try)
}
