package job

import (
	"bytes"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/segment"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file has the part of a job that is a segment of another. It reports to that job instead of its pipeline.

// AsSegment is like [State.ScannedSegment] for an output in memory. For the end Result it also returns the chunk's output.
//
// Deprecated: An output may be too large to be in memory, and the orchestrator no longer calls this.
func (s *State) AsSegment(c segment.Chain, output []byte) (_ *eventv1.Segment, result []byte) {
	scanned, _ := c.Scan(bytes.NewReader(output), uint64(len(output)), ScanMisfit) // Reading from memory cannot fail.
	x := s.ScannedSegment(c, scanned)
	if x.End != segment.Result {
		return x, nil
	}
	return x, output[:x.Result.Size]
}

// ScannedSegment returns the outcome of the job, which has ended, as the next segment of a chain. output describes the
// content of its verdict. It is meant for the host, and is not offered to other programs.
func (s *State) ScannedSegment(c segment.Chain, output segment.Output) *eventv1.Segment {
	run := segment.Run{Status: eventv1.ResultStatus_RESULT_STATUS_OK, FuelLimit: s.Spec.FuelLimit, Output: output}
	var agreeing, contradicted []uint32
	switch d := s.DeadLetter; {
	case s.Verdict != nil:
		run.Fuel = s.Verdict.Fuel
		agreeing = s.Verdict.Agreeing
		contradicted = s.Verdict.Contradicted
	case d.GetReason() == eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED:
		run.Status = d.Status
		agreeing = d.Agreeing
		contradicted = d.Contradicted
	case d != nil:
		detail := strings.ReplaceAll(d.Detail, smallerChunks, "use shorter segments (--segment)")
		return &eventv1.Segment{Job: s.ID, End: segment.Undecided, Reason: d.Reason, Detail: detail, Disputed: s.hadEnoughVotes()}
	default:
		return segment.Lost(s.ID, "its segment was cancelled")
	}
	x := c.Read(run)
	x.Job = s.ID
	x.Disputed = len(contradicted) > 0
	x.Checked = s.Checked()
	for _, n := range agreeing {
		if slot := s.round().slot(n); slot != nil {
			x.Workers = append(x.Workers, &eventv1.Party{Worker: slot.Result.Worker, Group: slot.Result.Group})
		}
	}
	return x
}

// hadEnoughVotes reports whether the results would have decided the job if they had agreed.
func (s *State) hadEnoughVotes() bool {
	results, _ := s.round().results(nil)
	return len(results) >= int(s.Policy.Margin)
}

// dropFromChain returns the report of a corrected verdict.
func (s *State) dropFromChain() *actors.Tell {
	of := s.Spec.Segment
	drop := &eventv1.DropSegments{Index: of.Index, Job: s.ID}
	return &actors.Tell{
		To:      actors.JobAddress(of.Job),
		Command: &eventv1.Command{Kind: &eventv1.Command_DropSegments{DropSegments: drop}},
	}
}

// DiscardSegment returns the command that keeps a segment out of the dead letters, where its chunk's job stands for it.
func (s *State) DiscardSegment() *eventv1.Command {
	discard := &eventv1.DiscardJob{By: "segments", Reason: "it is a segment of job " + s.Spec.GetSegment().GetJob()}
	return &eventv1.Command{Kind: &eventv1.Command_DiscardJob{DiscardJob: discard}}
}
