// Package longchunk describes the chunks that run in segments, in the same way for the API, the CLI and the dashboard.
// [Diagnosis] describes the failure of such a chunk as a worker describes that of a whole one.
//
// This package is not offered to other programs, and may change in any release.
package longchunk

import (
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// FuelPerSecond is the rate of a job's clocks; see actors/workload/wasm/link/host/clock.c.
const FuelPerSecond = 10_000_000_000

// MaxShown limits the chunks of a pipeline whose progress is shown.
const MaxShown = 100

// DefaultSegmentFuel returns the fuel of two minutes, unless the chunk's limit needs more or the policy allows less.
func DefaultSegmentFuel(limit uint64, p *eventv1.Policy) uint64 {
	return min(max(120*FuelPerSecond, limit/segment.MaxSegments+1), p.GetMaxFuel())
}

const unprotected = "runs as one task, which starts again if its worker leaves for good"

// Start returns the progress of a job that has just been submitted, or nil if it was not meant to run in segments.
func Start(job string, spec *eventv1.JobSpec) *operatorv1.ChunkProgress {
	unfit := spec.GetMaxStateBytes() > 0 && !segment.Fits(spec)
	if !segment.Chained(spec) && !unfit {
		return nil
	}
	p := &operatorv1.ChunkProgress{Job: job, Chunk: spec.Chunk, FuelLimit: spec.FuelLimit}
	if unfit {
		p.Warning = fmt.Sprintf("an input of %s is too large for segments, so the chunk %s, "+
			"and must end within the policy's max_execution_timeout_ms: use smaller chunks",
			mebibytes(spec.Input.GetSize()), unprotected)
	}
	return p
}

// Apply updates a job's progress, which may be nil, with one of its facts.
func Apply(p *operatorv1.ChunkProgress, fact events.Fact) {
	if p == nil {
		return
	}
	switch f := fact.(type) {
	case *eventv1.SegmentsRecorded:
		p.Segments = f.Length
		for _, s := range f.Segments {
			add(p, s)
		}
	case *eventv1.SegmentsDropped:
		p.Segments = f.Length
		p.Fuel = f.Used
		p.RelocatableFuel = min(p.RelocatableFuel, f.Used)
		p.StateBytes = 0
		p.Warning = ""
	case *eventv1.TaskVerified: // The referee may have computed the chunk.
		p.Fuel = f.Fuel
	}
}

func add(p *operatorv1.ChunkProgress, s *eventv1.Segment) {
	p.Fuel = min(max(p.Fuel, s.GetUsed()), p.FuelLimit)
	switch s.GetEnd() {
	case segment.State:
		p.StateBytes = s.Output.GetSize()
		if s.Relocatable {
			p.RelocatableFuel = p.Fuel
		}
	case segment.Overrun:
		p.Warning = "the program cannot stop in one of its calls, so that whole call runs as one task, " +
			"which starts again if its worker leaves: divide its work into shorter calls, or into more chunks"
	case segment.TooLarge:
		p.StateBytes = s.StateBytes
		if s.Grows {
			return
		}
		p.Warning = fmt.Sprintf("a state of %s is too large to move to another worker, so the rest of the chunk %s: "+
			"let the program change less memory, or divide its work into more chunks", mebibytes(s.StateBytes), unprotected)
		if s.StateBytes <= segment.SmallStateBytes {
			p.Warning += "; a higher --memory may also make space for the state"
		}
	}
}

func mebibytes(n uint64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }

// Time returns an amount of fuel as the time that --time-limit would call it, rounded for display.
func Time(fuel uint64) time.Duration {
	d := time.Duration(fuel / (FuelPerSecond / uint64(time.Second)))
	if d < time.Minute {
		return d.Round(time.Millisecond)
	}
	return d.Round(time.Second)
}

// Text says how much a chunk has computed. It returns "" for nil.
func Text(p *operatorv1.ChunkProgress) string {
	if p == nil {
		return ""
	}
	text := fmt.Sprintf("%s of at most %s, in %s", Time(p.Fuel), Time(p.FuelLimit), phrase.Count(int(p.Segments), "segment"))
	if p.ReportedFuel > 0 {
		text += fmt.Sprintf("; its workers report %s (unverified)", Time(p.ReportedFuel))
	}
	return text
}

// PipelineWarning returns a chunk's warning as its pipeline shows it, or "" if it has none.
func PipelineWarning(p *operatorv1.ChunkProgress) string {
	if p.GetWarning() == "" {
		return ""
	}
	return fmt.Sprintf("chunk %d: %s", p.Chunk, p.Warning)
}
