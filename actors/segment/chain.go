package segment

import (
	"encoding/binary"
	"slices"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// MaxSegments limits the quotient of a job's fuel_limit and its segment_fuel.
	MaxSegments = 1 << 16
	// MaxBatch limits the segments in one command.
	MaxBatch = 256
	// MaxUndecided is the number of jobs in a row that may end without a verdict before the chunk fails.
	MaxUndecided = 3
	// MaxSmallerModules limits JobSpec.smaller_modules.
	MaxSmallerModules = 16
)

// These are short names for the ends of a segment.
const (
	State     = eventv1.SegmentEnd_SEGMENT_END_STATE
	Result    = eventv1.SegmentEnd_SEGMENT_END_RESULT
	TooLarge  = eventv1.SegmentEnd_SEGMENT_END_TOO_LARGE
	Failure   = eventv1.SegmentEnd_SEGMENT_END_FAILURE
	Overrun   = eventv1.SegmentEnd_SEGMENT_END_OVERRUN
	Undecided = eventv1.SegmentEnd_SEGMENT_END_UNDECIDED
)

// Chained reports whether a job runs in segments.
func Chained(spec *eventv1.JobSpec) bool { return spec.GetSegmentFuel() > 0 }

// A Chain is the progress of a job that runs in segments.
type Chain struct {
	Job    string
	Spec   *eventv1.JobSpec
	Policy *eventv1.JobPolicy

	// Segments ends in at most one Result or Failure. All others are States, or TooLarge as in length.go. It grows in
	// place, so of two successors of one Chain only the later is valid.
	Segments      []*eventv1.Segment
	Confirmed     uint32 // the number of Segments that the referee has computed from the chunk's input
	Serial        uint32 // the number of changes to the chain, apart from confirmations
	Overruns      uint32
	Undecided     uint32 // the jobs in a row that have ended without a verdict
	LastUndecided *eventv1.Segment
	Redraw        bool // the workers of the last segment must not be asked to continue
	Diagnosis     *eventv1.Diagnosis
}

// Len returns the number of segments.
func (c Chain) Len() uint32 { return uint32(len(c.Segments)) }

// At returns a segment, or nil if there is none with that index.
func (c Chain) At(i uint32) *eventv1.Segment {
	if i >= c.Len() {
		return nil
	}
	return c.Segments[i]
}

// Last returns the last segment, or nil.
func (c Chain) Last() *eventv1.Segment { return c.At(c.Len() - 1) }

// States returns the number of segments up to the last that has ended in a state.
func (c Chain) States() uint32 {
	n := c.Len()
	for n > 0 && c.Segments[n-1].GetEnd() != State {
		n--
	}
	return n
}

// Crashed reports whether the program has failed, which includes running out of memory.
func (c Chain) Crashed() bool { return c.Last().GetStatus() == eventv1.ResultStatus_RESULT_STATUS_TRAP }

// Continuable returns the number of segments from which another attempt may continue. A crash may be the effect of a
// forged state, so nothing is kept after one. Keeping the confirmed segments would show that the chunk is in the sample.
func (c Chain) Continuable() uint32 {
	if c.Crashed() {
		return 0
	}
	return c.States()
}

// NextJob returns the ID of the job that computes the next segment.
func (c Chain) NextJob() string {
	id := events.DeriveEntityID([]byte("segment"), []byte(c.Job), binary.BigEndian.AppendUint32(nil, c.Serial))
	if c.Spec.GetPipeline() == "" {
		return id
	}
	return events.WithPrefixOf(c.Job, id)
}

// Voters returns the keys of the workers on which the chain depends, each once.
func (c Chain) Voters() (keys [][]byte) {
	seen := map[string]bool{}
	for _, s := range c.Segments {
		for _, w := range s.GetWorkers() {
			if !s.Checked && !seen[string(w.GetWorker())] {
				seen[string(w.GetWorker())] = true
				keys = append(keys, w.GetWorker())
			}
		}
	}
	return keys
}

// Apply returns the chain after a fact. It ignores the facts of other kinds.
func (c Chain) Apply(fact events.Fact) Chain {
	switch f := fact.(type) {
	case *eventv1.SegmentsRecorded:
		c.Serial++
		c.Diagnosis = f.Diagnosis
		for _, s := range f.Segments {
			c.add(s)
		}
	case *eventv1.SegmentsDropped:
		c.Serial++
		c.Segments = slices.Clip(c.Segments[:min(f.Length, c.Len())])
		c.Confirmed = min(c.Confirmed, c.Len())
		c.Undecided = 0
		c.Redraw = true
		c.Diagnosis = nil
	case *eventv1.SegmentsConfirmed:
		c.Confirmed = min(f.Length, c.Len())
	}
	return c
}

func (c *Chain) add(s *eventv1.Segment) {
	switch s.GetEnd() {
	case Overrun:
		c.Overruns++
		c.Redraw = true // The referee does not check that claim.
	case Undecided:
		c.Undecided++
		c.LastUndecided = s
		c.Redraw = true
	default:
		c.Segments = append(c.Segments, s)
		c.Undecided = 0
		c.Redraw = false
	}
}
