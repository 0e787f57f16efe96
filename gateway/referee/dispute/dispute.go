// Package dispute identifies wrong results of GPU kernels by computing individual workgroups. This
// makes it possible to judge work that is too large to repeat in full on a CPU.
//
// The method proves results wrong; it never proves one correct. Of several differing results at
// most one remains, and that one may still be wrong at another position. Kernels with several
// passes require the cooperation of the workers that computed them.
//
// For such a kernel, two workers with different results each compute and sign a shortened kernel that stops after a
// given pass. A few such queries find a pass that both enter with the same state and leave with different states,
// and the referee computes single workgroups of that pass. A worker is compared only with its own signed
// statements, so no other can incriminate an honest one. If a worker does not answer, the referee runs the whole
// chunk and does not penalise it.
package dispute

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrWhole reports that the whole chunk must be computed, because the relevant workgroups are
// unknown or make up most of the work.
var ErrWhole = errors.New("the whole chunk must be computed")

var errLength = errors.New("an output's length differs from that of the kernel's result")

// Store provides access to workers' outputs.
type Store interface {
	// Output returns the content of an output that a worker returned.
	Output(ctx context.Context, of *eventv1.BlobRef) ([]byte, error)
}

// Bench is a Store that can also run modules for the disputed job.
type Bench interface {
	Store
	// Run runs a module on the job's input and returns its output.
	Run(ctx context.Context, module []byte, fuel uint64) ([]byte, error)
}

// Kernel returns the kernel from which a job's module was compiled, provided that every correct run
// of the job succeeds: the input has exactly the kernel's size, and the job's fuel and output
// limits are sufficient. Otherwise it returns nil.
func Kernel(module []byte, spec *eventv1.JobSpec) *wgsl.Kernel {
	k := wgsl.Of(module)
	if k == nil || k.Cost() > spec.GetFuelLimit() {
		return nil
	}
	input := spec.GetInput().GetSize()
	for _, b := range spec.GetShared() {
		input += b.GetSize()
	}
	if most := spec.GetOutput().GetMaxBytes(); input != uint64(k.Input()) || most > 0 && most < uint64(k.Output()) {
		return nil
	}
	return k
}

// Refute eliminates wrong results among the candidates, the distinct results that workers returned
// for a job, until at most one remains. It returns the slots that returned the eliminated results,
// in ascending order, and the number of workgroups that it computed. Each step computes one word at
// which the candidates differ, and so eliminates at least one.
func Refute(
	ctx context.Context, k *wgsl.Kernel, candidates []actors.Candidate, b Bench,
) (slots []uint32, groups int, err error) {
	left := map[int][]byte{}
	for i, c := range candidates {
		if !possible(k, c) {
			slots = append(slots, c.Slots...)
			continue
		}
		left[i], err = outputOf(ctx, b, c.Output, k.Output())
		if err != nil {
			return nil, 0, err
		}
	}
	for len(left) > 1 {
		word := firstDifference(left)
		writers, ok := k.Writers(word)
		if !ok {
			return nil, 0, ErrWhole
		}
		right, err := compute(ctx, k, writers, word, b)
		if err != nil {
			return nil, 0, err
		}
		groups += len(writers)
		for i, output := range left {
			if !bytes.Equal(output[4*word:][:4], right) {
				slots = append(slots, candidates[i].Slots...)
				delete(left, i)
			}
		}
	}
	slices.Sort(slots)
	return slots, groups, nil
}

// possible reports whether a candidate's status, fuel and output size are those of a correct run of
// the kernel.
func possible(k *wgsl.Kernel, c actors.Candidate) bool {
	return c.Status == eventv1.ResultStatus_RESULT_STATUS_OK && c.Fuel == k.Cost() &&
		c.Output.GetSize() == uint64(k.Output())
}

func outputOf(ctx context.Context, s Store, of *eventv1.BlobRef, size int) ([]byte, error) {
	output, err := s.Output(ctx, of)
	if err == nil && len(output) != size {
		err = errLength
	}
	return output, err
}

// compute returns one word of the correct result by running the workgroups that may write it. A
// word that no workgroup writes is zero.
func compute(ctx context.Context, k *wgsl.Kernel, writers [][3]uint32, word int, b Bench) ([]byte, error) {
	if len(writers) == 0 {
		return make([]byte, 4), nil
	}
	module, fuel := k.Part(writers)
	if fuel > k.Cost()/2 {
		return nil, ErrWhole
	}
	output, err := b.Run(ctx, module, fuel)
	if err == nil && len(output) != k.Output() {
		err = errLength
	}
	if err != nil {
		return nil, err
	}
	return output[4*word:][:4], nil
}

// firstDifference returns the index of the first 32-bit word in which any two outputs differ.
func firstDifference(outputs map[int][]byte) (word int) {
	var first []byte
	end := 0 // offset just past the first differing byte
	for _, o := range outputs {
		if first == nil {
			first, end = o, len(o)
			continue
		}
		if bytes.Equal(first[:end], o[:end]) {
			continue
		}
		same := 0
		for end-same > 1 {
			if middle := (same + end) / 2; bytes.Equal(first[same:middle], o[same:middle]) {
				same = middle
			} else {
				end = middle
			}
		}
	}
	return (end - 1) / 4
}
