package workcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// tailInterval is the time between two requests of --follow. A worker reports about every five seconds.
const tailInterval = 2 * time.Second

const tailHelp = "Native workers report the last 1,024 bytes of a long task's standard output and standard error about every five\n" +
	"seconds. Reports are not verified, and a worker can send any text. The command shows one replica, and --json all."

func jobTail(a *core.App) *cobra.Command {
	var follow bool
	c := &cobra.Command{
		Use: "tail JOB", Short: "Show the latest, unverified output of a running job", Args: cobra.ExactArgs(1),
		Long: tailHelp, Example: "  shardy job tail 01k9x2 --follow",
		RunE: core.RunWithID(a, (*core.Client).ResolveJob, func(ctx context.Context, api *core.Client, id string) error {
			return tail(ctx, a, api, &operatorv1.GetTaskReportsRequest{Job: id}, follow)
		}),
	}
	c.Flags().BoolVar(&follow, "follow", false, "print new output until the job ends")
	return c
}

func pipelineTail(a *core.App) *cobra.Command {
	var follow bool
	var chunk uint32
	c := &cobra.Command{
		Use: "tail PIPELINE", Short: "Show the latest, unverified output of a pipeline's running chunks", Args: cobra.ExactArgs(1),
		Long: tailHelp, Example: "  shardy pipeline tail 01k9x2 --chunk 3 --follow",
	}
	c.RunE = core.RunWithID(a, (*core.Client).ResolvePipeline, func(ctx context.Context, api *core.Client, id string) error {
		req := &operatorv1.GetTaskReportsRequest{Pipeline: id}
		if c.Flags().Changed("chunk") {
			req.Chunk = &chunk
		}
		return tail(ctx, a, api, req, follow)
	})
	c.Flags().BoolVar(&follow, "follow", false, "print new output until the pipeline ends")
	c.Flags().Uint32Var(&chunk, "chunk", 0, "show only the chunk with this number, counted from 0")
	return c
}

func tail(ctx context.Context, a *core.App, api *core.Client, req *operatorv1.GetTaskReportsRequest, follow bool) error {
	printer := tailPrinter{inPipeline: req.Pipeline != ""}
	var previous *operatorv1.GetTaskReportsResponse
	for {
		res, err := api.GetTaskReports(ctx, req)
		if err != nil {
			return err
		}
		if !a.JSON {
			err = a.PrintLines(printer.newLines(res.Reports)...)
		} else if !proto.Equal(res, previous) {
			err = a.PrintMessage(res)
		}
		if err != nil {
			return err
		}
		switch {
		case res.Ended:
			a.Logf("the work has ended, so its workers report nothing more")
		case res.Truncated && !previous.GetTruncated():
			a.Logf("more chunks are running: select one with --chunk")
		case len(res.Reports) == 0 && previous == nil:
			a.Logf("there is no report yet: only native workers send any, while they compute long tasks of resumable programs")
		}
		if res.Ended || !follow {
			return nil
		}
		previous = res
		if err := ctxtime.Sleep(ctx, tailInterval); err != nil {
			return err
		}
	}
}

// A tailPrinter turns successive reports into lines. It stays with one worker of each job for as long as that reports,
// because the replicas print the same text at different times.
type tailPrinter struct {
	inPipeline bool
	shown      map[string]*operatorv1.TaskReport // the latest report of that worker, by job
	lastJob    string                            // the job of the last heading
}

// newLines returns the output that the earlier calls have not returned. Every line of a worker has a prefix, so that it
// cannot pass for a heading.
func (p *tailPrinter) newLines(reports []*operatorv1.TaskReport) (lines []string) {
	shown := map[string]*operatorv1.TaskReport{}
	for _, replicas := range longchunk.ByJob(reports) {
		before := p.shown[replicas[0].Job]
		same := slices.IndexFunc(replicas, func(r *operatorv1.TaskReport) bool { return slices.Equal(r.Worker, before.GetWorker()) })
		if same < 0 {
			before = nil
		}
		r := replicas[max(same, 0)]
		shown[r.Job] = r
		output := slices.Concat(
			streamLines("stdout", before.GetStdout(), r.Stdout),
			streamLines("stderr", before.GetStderr(), r.Stderr),
		)
		if before == nil || len(output) > 0 && r.Job != p.lastJob {
			lines = append(lines, p.heading(r))
			p.lastJob = r.Job
		}
		lines = append(lines, output...)
	}
	p.shown = shown
	return lines
}

func (p *tailPrinter) heading(r *operatorv1.TaskReport) string {
	subject := "job " + r.Job
	if p.inPipeline {
		subject = fmt.Sprint("chunk ", r.Chunk)
	}
	return fmt.Sprintf("==> %s at %s, unverified, from worker %.8x <==", subject, longchunk.Time(r.Fuel), r.Worker)
}

// streamLines returns the lines by which a stream has grown, given its end at two times. A line that was incomplete is
// repeated.
func streamLines(stream, before, now string) (lines []string) {
	known := overlap(before, now)
	if known == len(now) {
		return nil
	}
	if known == 0 && before != "" {
		lines = append(lines, "["+stream+" may have a gap here]")
	}
	start := strings.LastIndexByte(now[:known], '\n') + 1
	for line := range strings.Lines(strings.ReplaceAll(now[start:], "\t", "    ")) {
		lines = append(lines, stream+"| "+strings.TrimRight(line, "\r\n"))
	}
	return lines
}

// overlap returns the length of the longest start of now that is an end of before. Reports have no offsets, so it takes
// a short match for a coincidence, and returns 0.
func overlap(before, now string) int {
	const shortest = 16
	for n := min(len(before), len(now)); n >= min(shortest, len(before)); n-- {
		if strings.HasSuffix(before, now[:n]) {
			return n
		}
	}
	return 0
}
