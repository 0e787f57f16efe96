// Package dispute finds wrong results of kernels by computing single workgroups, so that work which no processor can repeat as a
// whole can still be judged.
//
// Limits: it proves results wrong, never right. Of values that differ at most one is left; that it differs from the truth as well, in
// another place, remains possible. Kernels of several passes take the help of those who computed them.
package dispute

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission/kernel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ErrWhole says that the workgroups in question are most of the work, or not known.
var ErrWhole = errors.New("the chunk has to be computed as a whole")

var errLength = errors.New("an output has another length than the kernel's result")

// Shelf is where results lie.
type Store interface {
	// Output reads what a candidate names.
	Output(ctx context.Context, of *eventv1.BlobRef) ([]byte, error)
}

// Bench is where results lie and modules run.
type Bench interface {
	Store
	// Run runs a module over the job's input and returns its output.
	Run(ctx context.Context, module []byte, fuel uint64) ([]byte, error)
}

// Kernel is the kernel that a job's module was made of, if every right run of it ends well: the input fills it, and fuel and output
// are within what the job allows. Else nil.
func Kernel(module []byte, spec *eventv1.JobSpec) *kernel.Kernel {
	k := kernel.Of(module)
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

// Refute returns the slots, in their order, of all candidates but one at most, and how many workgroups were computed for that. Each
// run finds out at least one candidate.
func Refute(ctx context.Context, k *kernel.Kernel, candidates []actors.Candidate, b Bench) (slots []uint32, groups int, err error) {
	left := map[int][]byte{}
	for i, c := range candidates {
		if !possible(k, c) {
			slots = append(slots, c.Slots...)
			continue
		}
		if left[i], err = outputOf(ctx, b, c.Output, k.Output()); err != nil {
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

// possible tells whether a run of the kernel can end like that, whatever it computes.
func possible(k *kernel.Kernel, c actors.Candidate) bool {
	return c.Status == eventv1.ResultStatus_RESULT_STATUS_OK && c.Fuel == k.Cost() && c.Output.GetSize() == uint64(k.Output())
}

func outputOf(ctx context.Context, s Store, of *eventv1.BlobRef, size int) ([]byte, error) {
	output, err := s.Output(ctx, of)
	if err == nil && len(output) != size {
		err = errLength
	}
	return output, err
}

// compute is a word of the result, which these workgroups may write. What nobody writes stays zero.
func compute(ctx context.Context, k *kernel.Kernel, writers [][3]uint32, word int, b Bench) ([]byte, error) {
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

// difference is the first word in which any two of the outputs are not the same.
func firstDifference(outputs map[int][]byte) (word int) {
	var first []byte
	end := 0 // one byte behind the first that differs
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
