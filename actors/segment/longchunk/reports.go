package longchunk

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events/phrase"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxReports allows four replicas for each chunk that is shown, and keeps a message between members below 1 MiB.
const maxReports = 4 * MaxShown

// FirstReports sorts reports in place, and returns at most 400 of them. The latest stage comes first, and within it the
// lowest chunk. The reports of one job are adjacent, in ascending order of fuel.
func FirstReports(reports []*operatorv1.TaskReport) []*operatorv1.TaskReport {
	slices.SortFunc(reports, func(a, b *operatorv1.TaskReport) int {
		return cmp.Or(cmp.Compare(b.Stage, a.Stage), cmp.Compare(a.Chunk, b.Chunk), cmp.Compare(a.Job, b.Job),
			cmp.Compare(a.TaskFuel, b.TaskFuel), bytes.Compare(a.Worker, b.Worker))
	})
	return reports[:min(len(reports), maxReports)]
}

// ByJob divides sorted reports into those of each job.
func ByJob(reports []*operatorv1.TaskReport) (jobs [][]*operatorv1.TaskReport) {
	start := 0
	for i, r := range reports {
		if i+1 == len(reports) || reports[i+1].Job != r.Job {
			jobs = append(jobs, reports[start:i+1:i+1])
			start = i + 1
		}
	}
	return jobs
}

// AddReports sets the reported fuel of a chunk, whose progress may be nil, from its current reports. It takes the lowest
// claim, because the verdict needs more than one replica, and so that one liar cannot overstate the progress.
func AddReports(p *operatorv1.ChunkProgress, current []*operatorv1.TaskReport) {
	if p != nil && len(current) > 0 && current[0].Fuel > p.Fuel {
		p.ReportedFuel = current[0].Fuel
	}
}

// CurrentReports selects from the sorted reports of an open job those of its current segment, or else those of the
// previous one, and sets their Fuel. The job's progress is nil if it runs whole.
func CurrentReports(p *operatorv1.ChunkProgress, reports []*operatorv1.TaskReport) []*operatorv1.TaskReport {
	var current, previous []*operatorv1.TaskReport
	for _, r := range reports {
		switch {
		case p == nil:
			r.Fuel = r.TaskFuel
			current = append(current, r)
		case r.Segment == p.Segments:
			r.Fuel = p.Fuel + min(r.TaskFuel, p.FuelLimit-min(p.Fuel, p.FuelLimit))
			current = append(current, r)
		case r.Segment+1 == p.Segments: // Its fuel is already a part of the progress.
			r.Fuel = p.Fuel
			previous = append(previous, r)
		}
	}
	if len(current) == 0 {
		return previous
	}
	return current
}

// LastLines returns, by job, the start of the last line of the slowest replica's standard output, or else of its standard
// error. The reports are sorted. The caller must escape the lines.
func LastLines(reports []*operatorv1.TaskReport) map[string]string {
	lines := map[string]string{}
	for _, replicas := range ByJob(reports) {
		lines[replicas[0].Job] = lastLine(replicas[0])
	}
	return lines
}

func lastLine(r *operatorv1.TaskReport) string {
	const shownCharacters = 80
	text := cmp.Or(strings.TrimSpace(r.Stdout), strings.TrimSpace(r.Stderr))
	line := text[strings.LastIndexAny(text, "\r\n")+1:]
	return phrase.Clip(strings.ReplaceAll(line, "\t", " "), shownCharacters)
}
