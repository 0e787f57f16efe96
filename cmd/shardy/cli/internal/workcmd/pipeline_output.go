package workcmd

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// outputFlags say where and how the output of a pipeline is written.
type outputFlags struct {
	to                          string
	headerOnce, files, archives bool
}

func (f *outputFlags) addFlags(c *cobra.Command, defaultTo, usage string) {
	core.OutputOrDirFlag(c, &f.to, "output", "o", defaultTo, usage, func() bool { return f.toDir() })
	addHeaderOnceFlag(c, &f.headerOnce)
	c.Flags().BoolVar(&f.files, "files", false, "write each output into the directory --output, under the name of its input file, as run --split files does")
	c.Flags().BoolVar(&f.archives, "output-files", false, "unpack each output of a program that ran with --output-files into a subdirectory of --output")
}

func (f outputFlags) toDir() bool { return f.files || f.archives }

// arguments returns the flags as they would be typed, with a leading space.
func (f outputFlags) arguments() shellText {
	text := " -o " + safetext.QuoteShell(f.to)
	switch {
	case f.toDir() && (f.to == "" || f.to == "-"):
		text = " -o DIRECTORY"
	case f.to == "":
		text = " -o FILE"
	}
	for _, flag := range []struct {
		name string
		set  bool
	}{{" --header-once", f.headerOnce}, {" --files", f.files}, {" --output-files", f.archives}} {
		if flag.set {
			text += flag.name
		}
	}
	return shellText(text)
}

// check reports an output that cannot be written, before any work is done.
func (f outputFlags) check() error {
	if f.headerOnce && f.toDir() {
		return core.Usagef("--header-once applies to a single output, but each chunk has its own files: omit it")
	}
	if err := checkOutputSpace(f.to, f.toDir()); err != nil || !f.archives {
		return err
	}
	return markOutputDir(f.to)
}

// write downloads the output of a pipeline.
func (f outputFlags) write(ctx context.Context, s outputSource) error {
	if !f.toDir() {
		s.headerOnce = f.headerOnce
		_, err := s.toFile(ctx, f.to)
		return err
	}
	if err := checkHasFiles(ctx, s); err != nil {
		return err
	}
	w := &dirWriter{app: s.app, api: s.api, dir: f.to, byOrigin: f.files}
	if f.archives {
		w.archives = &submit.TaskDirs{Dir: w.dir}
		defer reportKept(s.app, w.archives)
	}
	if _, err := w.download(ctx, s.id); err != nil {
		return err
	}
	p, err := s.api.Wait(ctx, s.id, nil) // It has ended, but may have failed.
	if _, stopped := errors.AsType[*client.EndedError](err); err != nil && !(stopped && s.partial) {
		return err
	}
	return w.removeStale(ctx, p)
}

// checkHasFiles refuses a pipeline whose state the download does not accept, or that has stopped before its
// last stage, whose outputs are the files.
func checkHasFiles(ctx context.Context, s outputSource) error {
	res, err := s.api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: s.id})
	if err != nil {
		return err
	}
	switch p := res.Pipeline; {
	case p.State == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED:
	case p.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING:
		if !s.follow {
			return core.Exitf(core.ExitRefused, "the pipeline is running: --follow waits for its output")
		}
	case p.Stage+1 < p.Stages:
		return core.Exitf(core.ExitRefused, "the pipeline has stopped in stage %d of %d, so it has no files: resume it", p.Stage+1, p.Stages)
	case !s.partial:
		return core.Exitf(core.ExitRefused, "the pipeline is %s: --partial downloads its verified outputs", core.EnumName(p.State))
	}
	return nil
}

func pipelineOutput(a *core.App) *cobra.Command {
	var output outputFlags
	var follow, partial bool
	c := &cobra.Command{
		Use: "output PIPELINE", Short: "Download the outputs of the last stage", Args: cobra.ExactArgs(1),
		Example: "  shardy pipeline output 01k9x2 --output image.raw\n  shardy pipeline output 01k9x2 --partial --output verified.txt",
		RunE: core.RunWithID(a, (*core.Client).ResolvePipeline, func(ctx context.Context, api *core.Client, id string) error {
			if err := output.check(); err != nil {
				return err
			}
			if res, _ := api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: id}); res.GetPipeline().GetHasTable() {
				a.Logf("these outputs lack their parameters; for the sweep's table: %s", tableCommand(a, id))
			}
			if follow {
				_, stop := explainPipelineWaits(ctx, a, api, id)
				defer stop()
			}
			defer a.Waiting("the rest of the pipeline's output")()
			err := output.write(ctx, outputSource{app: a, api: api, id: id, follow: follow, partial: partial})
			if partial && err == nil || !partial && core.Reason(err) == "UNENDED" {
				explainIncomplete(ctx, a, api, id, partial)
			}
			if err != nil {
				return err
			}
			p := endedPipeline(ctx, api, id)
			if p != nil && a.JSON && output.to != "-" && output.to != "" {
				return a.PrintJSON(checksOf(p))
			}
			if p != nil && a.JSON { // The output has taken stdout.
				line, _ := json.Marshal(checksOf(p)) // It has only strings and valid JSON.
				a.LogLine(string(line))
			}
			printStatement(a, p)
			return nil
		}),
	}
	output.addFlags(c, "-", "file to write, - for stdout")
	c.Flags().BoolVar(&follow, "follow", false, "if the pipeline is still running, write its output as it is verified")
	c.Flags().BoolVar(&partial, "partial", false, "if the pipeline has failed or was cancelled, write the verified outputs of the stage that it reached")
	return c
}

// explainIncomplete says what a download has of a pipeline that has not completed, or which flag it lacks.
func explainIncomplete(ctx context.Context, a *core.App, api *core.Client, id string, partial bool) {
	res, err := api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: id})
	switch p := res.GetPipeline(); {
	case err != nil || p.State == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED:
	case partial:
		a.Logf("the output is incomplete: it has the verified chunks of stage %d of %d", p.Stage+1, p.Stages)
	case p.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING:
		a.Logf("--follow waits for the output of a running pipeline")
	default:
		a.Logf("--partial downloads the verified outputs of a pipeline that has failed or was cancelled")
	}
}
