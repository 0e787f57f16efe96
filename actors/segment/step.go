package segment

import (
	"cmp"
	"crypto/sha256"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file derives a segment's job from the chain, and interprets its result. The workers' chain and the referee's
// take the same steps.

const (
	// MaxStateBytes is the default and the highest value of JobSpec.max_state_bytes. Every worker can transfer that much.
	MaxStateBytes = 16 << 20
	// fuelPerStateByte keeps transfers below a tenth of the time. At 5 Mbit/s up and 20 down, a MiB takes 2.1 seconds,
	// and this makes its segment last 27 at 1e10 fuel a second.
	fuelPerStateByte = 1 << 18
	// A program cannot stop everywhere, so a segment's fuel limit is lateFactor times its length. Each overrun
	// multiplies that by overrunFactor.
	lateFactor    = 4
	overrunFactor = 8

	defaultOutputBytes = 16 << 20
)

func maxBytes(spec *eventv1.JobSpec) uint32 { return cmp.Or(spec.MaxStateBytes, MaxStateBytes) }

func outputLimit(spec *eventv1.JobSpec) uint64 {
	return cmp.Or(spec.Output.GetMaxBytes(), defaultOutputBytes)
}

// Fits reports whether a job's input leaves space for a trailer.
func Fits(spec *eventv1.JobSpec) bool {
	return spec.Input.GetSize()+uint64(framing.TrailerSize) <= uint64(maxBytes(spec))
}

// Source returns the content from which the next segment's input is made: the last state, or the chunk.
func (c Chain) Source() *eventv1.BlobRef { return cmp.Or(c.At(c.States()-1).GetOutput(), c.Spec.Input) }

// trailer returns the trailer of the next segment's input.
func (c Chain) trailer() framing.Trailer {
	t := framing.Trailer{
		Kind:      framing.Chunk,
		BodyBytes: uint32(c.Source().GetSize()),
		Settings:  framing.Settings{MinLength: c.Spec.SegmentFuel, FuelPerByte: fuelPerStateByte, MaxBytes: maxBytes(c.Spec)},
	}
	if last := c.At(c.States() - 1); last != nil {
		t.Kind = framing.State
		t.BodyBytes -= uint32(framing.TrailerSize)
		t.Used = last.Used
	}
	if c.Last().GetEnd() == TooLarge {
		t.MinLength = framing.Endless
	}
	return t
}

// Input returns the next segment's input, given the content of [Chain.Source].
func (c Chain) Input(source []byte) []byte {
	if c.States() > 0 {
		source, _, _ = framing.CutTrailer(source) // Read has checked it.
	}
	return c.trailer().After(source)
}

// RemainingFuel returns the fuel limit with which the next segment can reach the limit of the chunk.
func (c Chain) RemainingFuel() uint64 {
	return c.Spec.FuelLimit - min(c.trailer().Used, c.Spec.FuelLimit) + framing.MaxOverhead
}

func (c Chain) fuelLimit() uint64 {
	remaining := c.RemainingFuel()
	limit := min(c.trailer().Length(), remaining)*lateFactor + framing.MaxOverhead
	for range c.Overruns {
		limit = min(limit, remaining) * overrunFactor
	}
	return min(limit, remaining)
}

// NextSpec returns the spec of the next segment's job, without its workers.
func (c Chain) NextSpec(input *eventv1.BlobRef) *eventv1.JobSpec {
	s := c.Spec
	of := &eventv1.SegmentOf{Job: c.Job, Index: c.Len(), AtLimit: c.fuelLimit() == c.RemainingFuel()}
	if c.trailer().MinLength == framing.Endless {
		of.SaveIntervalFuel = s.SegmentFuel
	}
	return &eventv1.JobSpec{
		Module:         s.Module,
		Shared:         s.Shared,
		Input:          input,
		FuelLimit:      c.fuelLimit(),
		Output:         &eventv1.OutputSpec{MaxBytes: max(outputLimit(s), uint64(maxBytes(s)))},
		Kind:           s.Kind,
		MinTier:        s.MinTier,
		MinMemoryBytes: s.MinMemoryBytes,
		Priority:       s.Priority,
		Tenant:         s.Tenant,
		Pool:           s.Pool,
		Title:          s.Title,
		Pipeline:       s.Pipeline,
		Stage:          s.Stage,
		Chunk:          s.Chunk,
		Sampling:       s.Sampling,
		Resumption:     s.Resumption,
		Recomputation:  s.Recomputation,
		Barred:         s.Barred,
		Segment:        of,
	}
}

// A Run is the decided result of a segment's job.
type Run struct {
	Status          eventv1.ResultStatus
	Fuel, FuelLimit uint64
	Output          []byte
}

// Read interprets the run of the next segment. For the end Result it also returns the chunk's output, which misfit
// compares with the chunk's output spec.
//
// Colluders can agree on any bytes. A trailer is accepted only if it keeps the settings, advances by a whole segment
// and accounts for the fuel that is paid. The chunk's fuel limit thus bounds the number of segments and their price.
func (c Chain) Read(r Run, misfit func(*eventv1.OutputSpec, []byte) eventv1.OutputMisfit) (s *eventv1.Segment, result []byte) {
	in := c.trailer()
	s = &eventv1.Segment{End: Failure, Status: r.Status, Fuel: r.Fuel, Used: in.Used}
	if r.Status == eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL && r.FuelLimit < c.RemainingFuel() {
		s.End = Overrun
	}
	if r.Status != eventv1.ResultStatus_RESULT_STATUS_OK {
		return s, nil
	}
	s.Output = RefOf(r.Output)
	body, out, ok := framing.CutTrailer(r.Output)
	advance := out.Used - in.Used
	ok = ok && out.Settings == in.Settings && out.Used >= in.Used && advance <= r.Fuel && r.Fuel-advance <= framing.MaxOverhead
	stopped := ok && advance >= in.Length()
	switch {
	case ok && out.Kind == framing.Result && out.StateBytes == 0:
		s.End = Result
		s.Used = out.Used
		s.Result = RefOf(body)
		s.Misfit = misfit(c.Spec.Output, body)
		return s, body
	case stopped && out.Kind == framing.State && out.StateBytes == 0 && len(r.Output) <= int(in.MaxBytes):
		s.End = State
		s.Used = out.Used
	case stopped && out.Kind == framing.TooLarge:
		s.End = TooLarge
		s.StateBytes = out.StateBytes
	default:
		s.Status = eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT
	}
	return s, nil
}

// Lost returns the outcome of a segment that has neither an output nor a dead letter.
func Lost(job, detail string) *eventv1.Segment {
	const reason = eventv1.DeadLetterReason_DEAD_LETTER_REASON_DELIVERY_EXHAUSTED
	return &eventv1.Segment{Job: job, End: Undecided, Reason: reason, Detail: detail}
}

// Outcome returns the result of the whole chunk in the form of a ruling, or nil if another segment must follow.
func (c Chain) Outcome() *eventv1.RecordReferee {
	last := c.Last()
	r := &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Fuel: last.GetUsed(), Output: RefOf(nil)}
	switch {
	case last.GetUsed() > c.Spec.FuelLimit || last.GetStatus() == eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL:
		r.Status = eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL
		r.Fuel = c.Spec.FuelLimit
	case last.GetEnd() == Failure:
		r.Status = last.Status
		r.Fuel = min(last.Used+last.Fuel, c.Spec.FuelLimit)
	case last.GetEnd() != Result:
		return nil
	case last.Result.GetSize() > outputLimit(c.Spec):
		r.Status = eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT
	default:
		r.Status = eventv1.ResultStatus_RESULT_STATUS_OK
		r.Output = last.Result
		r.Misfit = last.Misfit
		return r
	}
	r.Diagnosis = c.Diagnosis
	return r
}

// RefOf returns the reference to some content.
func RefOf(content []byte) *eventv1.BlobRef {
	sum := sha256.Sum256(content)
	return &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(content))}
}
