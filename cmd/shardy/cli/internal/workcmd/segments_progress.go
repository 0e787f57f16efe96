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
		used = append(used, c.Fuel)
	}
	if len(used) == 0 {
		return ""
	}
	text := fmt.Sprintf(", %s at %s", phrase.Count(len(used), "chunk"), longchunk.Time(slices.Min(used)))
	if most := longchunk.Time(slices.Max(used)); most != longchunk.Time(slices.Min(used)) {
		text += " to " + most.String()
	}
	return text
}

// segmentsAdvanced reports whether any long chunk differs between two states of a pipeline.
func segmentsAdvanced(before, after *operatorv1.Pipeline) bool {
	return !slices.EqualFunc(before.GetProgress(), after.GetProgress(), func(a, b *operatorv1.ChunkProgress) bool { return a.Fuel == b.Fuel })
}

func printLongChunks(a *core.App, p *operatorv1.Pipeline) error {
	if len(p.Progress) == 0 {
		return nil
	}
	a.PrintBlankLine()
	return a.PrintTable("CHUNK JOB COMPUTED LIMIT SEGMENTS STATE-SIZE", func(row func(...any)) {
		for _, c := range p.Progress {
			row(c.Chunk, c.Job, longchunk.Time(c.Fuel).String(), longchunk.Time(c.FuelLimit).String(), c.Segments, core.FormatBytes(c.StateBytes))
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
