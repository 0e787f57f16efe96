package operator

import (
	"cmp"
	"errors"
	"fmt"
	"math/bits"

	"github.com/shardy-network/orchestrator/actors/segment"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var errSegment = errors.New("the job is a segment")

// completeSegments refuses segments that a job could not have, and sets max_state_bytes. See completeSpec for earlier.
func completeSegments(spec, earlier *eventv1.JobSpec, m *eventv1.ModuleAdmitted, p *eventv1.Policy) error {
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
	spec.MaxStateBytes = cmp.Or(earlier.GetMaxStateBytes(), maxStateBytes(p))
	return nil
}

// maxStateBytes returns the size that fits both an output and an input. Workers are offered powers of two as their
// largest input.
func maxStateBytes(p *eventv1.Policy) uint32 {
	chunk := cmp.Or(p.GetAdmission().GetMaxChunkBytes(), segment.MaxStateBytes)
	offered := uint64(1) << (bits.Len64(chunk) - 1)
	return uint32(min(segment.MaxStateBytes, p.GetMaxInputBytes(), p.GetMaxOutputBytes(), offered))
}

// refuseSegment returns an error if a job is a segment, which only its chunk's job controls. verb names the request.
func refuseSegment(spec *eventv1.JobSpec, verb string) error {
	if of := spec.GetSegment(); of != nil {
		return fmt.Errorf("%w of job %s: %s that instead", errSegment, of.Job, verb)
	}
	return nil
}
