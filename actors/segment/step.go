package segment

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"io"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file derives a segment's job from the chain, and interprets its result. The workers' chain and the referee's
// take the same steps.

const (
	// A program cannot stop everywhere, so a segment's fuel limit is lateFactor times its length. Each overrun
	// multiplies that by overrunFactor.
	lateFactor    = 4
	overrunFactor = 8

	defaultOutputBytes = 16 << 20
)

func outputLimit(spec *eventv1.JobSpec) uint64 {
	return cmp.Or(spec.Output.GetMaxBytes(), defaultOutputBytes)
}

// Source returns the content from which the next segment's input is made: the last state, or the chunk.
func (c Chain) Source() *eventv1.BlobRef { return cmp.Or(c.At(c.States()-1).GetOutput(), c.Spec.Input) }

// bodyBytes returns the size of [Chain.Source] without a trailer.
func (c Chain) bodyBytes() uint32 {
	if c.States() > 0 { // Read has checked its trailer.
		return uint32(c.Source().GetSize()) - uint32(framing.TrailerSize)
	}
	return uint32(c.Source().GetSize())
}

// Trailer returns the trailer of the next segment's input.
func (c Chain) Trailer() framing.Trailer {
	t := framing.Trailer{Kind: framing.Chunk, BodyBytes: c.bodyBytes(), Settings: c.settings()}
	if last := c.At(c.States() - 1); last != nil {
		t.Kind = framing.State
		t.Used = last.Used
	}
	return t
}

// SourceIsInput reports whether [Chain.Source] already has the trailer that the next segment needs.
func (c Chain) SourceIsInput() bool {
	if c.Last().GetEnd() != State {
		return false
	}
	before := c
	before.Segments = c.Segments[:c.Len()-1]
	return before.settings() == c.settings()
}

// Input returns the next segment's input, given the content of [Chain.Source].
func (c Chain) Input(source []byte) []byte {
	return c.Trailer().After(source[:min(uint64(len(source)), uint64(c.bodyBytes()))])
}

// InputFrom is like Input for content that is not in memory.
func (c Chain) InputFrom(source io.Reader) io.Reader {
	return io.MultiReader(io.LimitReader(source, int64(c.bodyBytes())), bytes.NewReader(c.Trailer().Encode()))
}

// RemainingFuel returns the fuel limit with which the next segment can reach the limit of the chunk.
func (c Chain) RemainingFuel() uint64 {
	return c.Spec.FuelLimit - min(c.Trailer().Used, c.Spec.FuelLimit) + framing.MaxOverhead
}

func (c Chain) fuelLimit() uint64 {
	remaining := c.RemainingFuel()
	limit := min(c.Trailer().Length(), remaining)*lateFactor + framing.MaxOverhead
	for range c.Overruns {
		limit = min(limit, remaining) * overrunFactor
	}
	return min(limit, remaining)
}

// NextSpec returns the spec of the next segment's job, without its workers.
func (c Chain) NextSpec(input *eventv1.BlobRef) *eventv1.JobSpec {
	s := c.Spec
	of := &eventv1.SegmentOf{Job: c.Job, Index: c.Len(), AtLimit: c.fuelLimit() == c.RemainingFuel()}
	settings := c.settings()
	if settings.MinLength != s.SegmentFuel || settings.MaxBytes > SmallStateBytes {
		of.SaveIntervalFuel = s.SegmentFuel
	}
	output := &eventv1.OutputSpec{
		MaxBytes:          max(outputLimit(s), uint64(settings.MaxBytes)),
		MaxBytesIsDefault: s.Output.GetMaxBytesIsDefault() && settings.MaxBytes <= SmallStateBytes,
	}
	return &eventv1.JobSpec{
		Module:         s.Module,
		Shared:         s.Shared,
		Input:          input,
		FuelLimit:      c.fuelLimit(),
		Output:         output,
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
	Output          Output
}

// Read interprets the run of the next segment. For the end Result, the chunk's output is the body of the run's.
//
// Colluders can agree on any bytes. A trailer is accepted only if it keeps the settings, advances by a whole segment
// and accounts for the fuel that is paid. The chunk's fuel limit thus bounds the number of segments and their price.
func (c Chain) Read(r Run) *eventv1.Segment {
	in := c.Trailer()
	s := &eventv1.Segment{End: Failure, Status: r.Status, Fuel: r.Fuel, Used: in.Used}
	if r.Status == eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL && r.FuelLimit < c.RemainingFuel() {
		s.End = Overrun
	}
	if r.Status != eventv1.ResultStatus_RESULT_STATUS_OK {
		return s
	}
	s.Output = r.Output.Ref
	out, ok := framing.TrailerOf(r.Output.Tail, s.Output.GetSize())
	advance := out.Used - in.Used
	ok = ok && out.Settings == in.Settings && out.Used >= in.Used && advance <= r.Fuel && r.Fuel-advance <= framing.MaxOverhead
	stopped := ok && advance >= in.Length()
	switch {
	case ok && out.Kind == framing.Result && out.StateBytes == 0:
		s.End = Result
		s.Used = out.Used
		s.Result = r.Output.Body
		s.Misfit = r.Output.Misfit
	case stopped && out.Kind == framing.State && out.StateBytes == 0 && s.Output.Size <= uint64(in.MaxBytes):
		s.End = State
		s.Used = out.Used
		s.Relocatable = framing.IsRelocatable(r.Output.Tail[:len(r.Output.Tail)-framing.TrailerSize])
	case stopped && out.Kind == framing.TooLarge:
		s.End = TooLarge
		s.StateBytes = out.StateBytes
		c.Segments = append(slices.Clip(c.Segments), s)
		s.Grows = c.settings().MinLength != framing.Endless
	default:
		s.Status = eventv1.ResultStatus_RESULT_STATUS_BAD_OUTPUT
	}
	return s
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
