package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"slices"

	"github.com/shardy-network/orchestrator/actors/segment"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var errSegment = errors.New("the job is a segment")

// completeSegments refuses segments that a job could not have, and sets max_state_bytes. See completeSpec for earlier.
func (mr *moduleRegistry) completeSegments(
	ctx context.Context, spec, earlier *eventv1.JobSpec, m *eventv1.ModuleAdmitted, p *eventv1.Policy,
) error {
	switch {
	case spec.MaxStateBytes != 0:
		return invalidField("max_state_bytes", "must not be set: the orchestrator derives it from the policy")
	case !segment.Chained(spec):
		return nil
	case !m.GetResumable():
		return invalidField("segment_fuel", "needs a resumable module: admit a WASI program with program.resumable (--resumable)")
	case earlier == nil && p.GetStandard().GetMaxWrongPerMillion() > 0:
		return invalidField("segment_fuel", "must not be set, because the deployment's policy has an allowance (max_wrong_per_million)")
	}
	spec.MaxStateBytes = earlier.GetMaxStateBytes()
	if spec.MaxStateBytes == 0 {
		spec.MaxStateBytes = maxStateBytes(p, mr.largeStates != nil && mr.largeStates(ctx))
	}
	return nil
}

// maxStateBytes returns the size that fits both an output and an input. Workers are offered powers of two as their
// largest whole input. large tells whether they can transfer more in blocks.
func maxStateBytes(p *eventv1.Policy, large bool) uint32 {
	chunk := cmp.Or(p.GetAdmission().GetMaxChunkBytes(), segment.SmallStateBytes)
	offered := min(uint64(1)<<(bits.Len64(chunk)-1), segment.SmallStateBytes)
	if large && offered == segment.SmallStateBytes {
		offered = math.MaxUint32
	}
	return uint32(min(p.GetMaxInputBytes(), p.GetMaxOutputBytes(), offered))
}

// smallerModules returns JobSpec.smaller_modules for work whose program has been admitted again with another memory
// setting. Another rewriter may give the same program other states.
func (mr *moduleRegistry) smallerModules(work *eventv1.JobSpec, admitted *eventv1.ModuleAdmitted) (names [][]byte) {
	if !segment.Chained(work) {
		return nil
	}
	for _, name := range append(slices.Clone(work.SmallerModules), work.Module) {
		m := mr.find(name)
		sameCode := m != nil && m.Rewriter == admitted.Rewriter && m.CanonicalNan == admitted.CanonicalNan
		if sameCode && m.MemoryBytes < admitted.MemoryBytes {
			names = append(names, name)
		}
	}
	return names[max(len(names)-segment.MaxSmallerModules, 0):]
}

// refuseSegment returns an error if a job is a segment, which only its chunk's job controls. verb names the request.
func refuseSegment(spec *eventv1.JobSpec, verb string) error {
	if of := spec.GetSegment(); of != nil {
		return fmt.Errorf("%w of job %s: %s that instead", errSegment, of.Job, verb)
	}
	return nil
}
