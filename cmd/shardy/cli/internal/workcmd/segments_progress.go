package workcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/phrase"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// segmentProgress returns a suffix that says how much a pipeline's long chunks have computed, or "".
func segmentProgress(p *operatorv1.Pipeline) string {
	var used []uint64
	for _, c := range p.GetProgress() {
		used = append(used, max(c.Fuel, c.ReportedFuel))
	}
	if len(used) == 0 {
		return ""
	}
	text := fmt.Sprintf(", %s at %s", phrase.Count(len(used), "chunk"), longchunk.Time(slices.Min(used)))
	if most := longchunk.Time(slices.Max(used)); most != longchunk.Time(slices.Min(used)) {
		text += " to " + most.String()
	}
	if slices.ContainsFunc(p.Progress, hasReport) {
		text += " (unverified)"
	}
	return text
}

func hasReport(c *operatorv1.ChunkProgress) bool { return c.ReportedFuel > 0 }

// latestOutput returns a suffix with the last line of a pipeline's first chunk that has a report, or "".
func latestOutput(ctx context.Context, api *core.Client, p *operatorv1.Pipeline) string {
	i := slices.IndexFunc(p.Progress, hasReport)
	if i < 0 {
		return ""
	}
	c := p.Progress[i]
	line := lastLines(ctx, api, &operatorv1.GetTaskReportsRequest{Job: c.Job})[c.Job]
	if line == "" {
		return ""
	}
	return fmt.Sprintf("  unverified output of chunk %d: %s", c.Chunk, line)
}

// lastLines returns the last line that the slowest replica of each job has reported. It ignores errors, because the
// caller's role may not allow reading content.
func lastLines(ctx context.Context, api *core.Client, req *operatorv1.GetTaskReportsRequest) map[string]string {
	res, _ := api.GetTaskReports(ctx, req)
	return longchunk.LastLines(res.GetReports())
}

// segmentsAdvanced reports whether the verified fuel of any long chunk differs between two states of a pipeline.
func segmentsAdvanced(before, after *operatorv1.Pipeline) bool {
	return !slices.EqualFunc(before.GetProgress(), after.GetProgress(), func(a, b *operatorv1.ChunkProgress) bool { return a.Fuel == b.Fuel })
}

func printLongChunks(ctx context.Context, a *core.App, api *core.Client, p *operatorv1.Pipeline) error {
	if len(p.Progress) == 0 {
		return nil
	}
	heading := "CHUNK JOB COMPUTED LIMIT SEGMENTS STATE-SIZE"
	reported := slices.ContainsFunc(p.Progress, hasReport)
	var output map[string]string
	if reported {
		heading += " UNVERIFIED-PROGRESS UNVERIFIED-OUTPUT"
		output = lastLines(ctx, api, &operatorv1.GetTaskReportsRequest{Pipeline: p.Id})
	}
	a.PrintBlankLine()
	return a.PrintTable(heading, func(row func(...any)) {
		for _, c := range p.Progress {
			cells := []any{c.Chunk, c.Job, longchunk.Time(c.Fuel), longchunk.Time(c.FuelLimit), c.Segments, core.FormatBytes(c.StateBytes)}
			if hasReport(c) {
				cells = append(cells, longchunk.Time(c.ReportedFuel), output[c.Job])
			} else if reported {
				cells = append(cells, "", output[c.Job])
			}
			row(cells...)
		}
	})
}

// warnOfUnsavedWork prints the warning of a single job, if it has one.
func warnOfUnsavedWork(ctx context.Context, a *core.App, api *core.Client, id string) {
	res, _ := api.GetJob(ctx, &operatorv1.GetJobRequest{Id: id}) // The command's own calls report errors.
	if warning := res.GetJob().GetProgress().GetWarning(); warning != "" {
		a.Workspace().Warn(warning)
	}
}

// lineAfter returns the rest of the first line with a prefix, or "".
func lineAfter(lines []string, prefix string) string {
	for _, l := range lines {
		if rest, ok := strings.CutPrefix(l, prefix); ok {
			return rest
		}
	}
	return ""
}
