package operator

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// explain describes the job's history for ExplainJob, one statement per line.
func (v *jobView) explain(slots []*slotView) []string {
	j := v.job
	lines := []string{fmt.Sprintf("submitted %s by tenant %s: %s, %d replicas, margin %d",
		formatTime(j.SubmittedUs), j.Spec.Tenant, enumName(j.Spec.Kind.String(), "JOB_KIND_"), j.Policy.GetRedundancy(), j.Policy.GetMargin())}
	if of := j.Spec.Segment; of != nil {
		lines = append(lines, fmt.Sprintf("segment %d of job %s", of.Index, of.Job))
	} else if j.Spec.Pipeline != "" {
		lines = append(lines, fmt.Sprintf("chunk %d of stage %d of pipeline %s", j.Spec.Chunk, j.Spec.Stage+1, j.Spec.Pipeline))
	}
	if segment.Chained(j.Spec) {
		lines = append(lines, "computed "+longchunk.Text(j.Progress))
	}
	if warning := j.Progress.GetWarning(); warning != "" {
		lines = append(lines, "warning: "+warning)
	}
	if j.Round > 1 || j.Wave > 1 && !j.Policy.GetInTurn() || j.Wave > 2 {
		lines = append(lines, fmt.Sprintf("round %d, wave %d: earlier replicas disagreed or returned no result", j.Round, j.Wave))
	}
	for _, s := range slots {
		lines = append(lines, s.explain())
	}
	for _, f := range v.spares {
		if f.Lateness.GetAbsent() {
			lines = append(lines, fmt.Sprintf("slot %d is a spare for slot %d, whose worker was absent", f.Slot, f.LateSlot))
			continue
		}
		lines = append(lines, fmt.Sprintf("slot %d is a spare for slot %d, which had run for %d ms; similar tasks take %d ms",
			f.Slot, f.LateSlot, f.Lateness.GetElapsedMs(), f.Lateness.GetUsualMs()))
	}
	switch j.State {
	case operatorv1.JobState_JOB_STATE_VERIFIED:
		line := fmt.Sprintf("verified %s by %s: %d agree, %d contradicted", formatTime(j.DecidedUs),
			enumName(j.Verdict.GetBasis().String(), "VERDICT_BASIS_"), len(j.Verdict.GetAgreeing()), len(j.Verdict.GetContradicted()))
		if j.Verdict.GetBasis() == eventv1.VerdictBasis_VERDICT_BASIS_SEGMENTS {
			line = fmt.Sprintf("verified %s by the verdicts of its segments", formatTime(j.DecidedUs))
		}
		if often := j.Verdict.GetCheckedPerMillion(); often > 0 {
			line += fmt.Sprintf("; the referee checks %s such verdicts", allowance.Often(often))
		}
		if j.Verdict.GetCorrects() {
			line += "; this corrects a wrong result that had been accepted earlier"
		}
		lines = append(lines, line)
	case operatorv1.JobState_JOB_STATE_DEAD_LETTERED:
		lines = append(lines, fmt.Sprintf("dead-lettered %s: %s: %s", formatTime(j.DecidedUs),
			enumName(j.DeadLetter.GetReason().String(), "DEAD_LETTER_REASON_"), j.DeadLetter.GetDetail()))
	case operatorv1.JobState_JOB_STATE_OPEN:
		if v.awaitingReferee {
			line := "open: the referee is compiling the module, computing the job, " +
				"or waiting for CPU budget (referee_cpu_ms_per_minute)"
			if v.checksFuel {
				line += "; it checks a stage's first result, and results with unusually much fuel, before they count"
			}
			lines = append(lines, line)
			break
		}
		if !v.awaitsSegment() {
			lines = append(lines, "open: no verdict yet")
		}
	default:
		lines = append(lines, enumName(j.State.String(), "JOB_STATE_")+" "+formatTime(j.DecidedUs))
	}
	return lines
}

func (v *slotView) explain() string {
	s := v.slot
	var line strings.Builder
	line.WriteString(fmt.Sprintf("slot %d: %s", s.Slot, s.State))
	if len(s.Worker) > 0 {
		line.WriteString(fmt.Sprintf(", worker %.8x", s.Worker))
	}
	if n := len(v.attempts); n > 0 {
		line.WriteString(fmt.Sprintf(", attempt %d", s.Attempt))
	}
	for _, a := range v.attempts {
		if a.EndedUs > 0 && a.Outcome != s.Detail {
			line.WriteString(fmt.Sprintf("; attempt %d %s", a.Attempt, a.Outcome))
		}
	}
	if s.Detail != "" {
		line.WriteString("; " + s.Detail)
	}
	return line.String()
}

func formatTime(us int64) string { return time.UnixMicro(us).UTC().Format(time.RFC3339) }

func (v *jobView) awaitsSegment() bool {
	return segment.Chained(v.job.Spec) && v.job.State == operatorv1.JobState_JOB_STATE_OPEN && !v.awaitingReferee
}

// explainWait says why an open job waits. For one in segments, that is the explanation of its current segment.
func (svc *jobService) explainWait(ctx context.Context, v *jobView) ([]string, error) {
	if !v.awaitsSegment() {
		return svc.orchestrator.Explain(ctx, v.job.Id)
	}
	id := v.chain.NextJob()
	current, err := svc.ExplainJob(ctx, &operatorv1.ExplainJobRequest{Id: id})
	if errors.Is(err, errNotFound) {
		return []string{"open: its next segment is being submitted"}, nil
	}
	return append([]string{"its current segment is job " + id + ":"}, current.GetLines()...), err
}
