package workcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/client/submit/sweep"
	"github.com/shardy-network/orchestrator/projections/tasktable"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// TableResult is the output of "shardy pipeline table --json".
type TableResult struct {
	ID         string   `json:"id"`
	Completed  bool     `json:"completed"`
	Tasks      int      `json:"tasks"`
	Unfinished int      `json:"unfinished"`
	Notes      []string `json:"notes,omitempty"`
	Checks
}

func tableCommand(a *core.App, id string) string {
	return CommandLine(a, "pipeline table %s -o table.csv", id)
}

func pipelineTable(a *core.App) *cobra.Command {
	f := new(RunFlags)
	var follow bool
	c := &cobra.Command{
		Use: "table PIPELINE", Short: "Download the table of a sweep, also while it runs", Args: cobra.ExactArgs(1),
		Long: "Write the table that shardy run writes, without its local columns. A task that has no outcome yet has the status\n" +
			"\"unfinished\". If the sweep has --output-files and the table is a file, the tasks' directories are written beside it.",
		Example: "  shardy pipeline table 01k9x2\n  shardy pipeline table 01k9x2 --follow -o results.csv",
	}
	f.FlagChanged = c.Flags().Changed
	c.RunE = core.RunWithID(a, (*core.Client).ResolvePipeline, func(ctx context.Context, api *core.Client, id string) error {
		if a.JSON && f.toStdout() {
			return core.Usagef("--json uses stdout: specify a file for the table with --output")
		}
		defer f.sweep.close()
		source := outputSource{app: a, api: api, id: id, follow: follow}
		tasks, err := f.fetchTasks(ctx, source)
		if err != nil {
			return err
		}
		o, err := newSweepOutput(a, f, tasks, tasks)
		if err != nil {
			return err
		}
		return o.writePresent(ctx, source)
	})
	core.OutputOrDirFlag(c, &f.Output, "output", "o", "-", "file to write, - for stdout; with the files of tasks, also a directory",
		func() bool { return isDir(f.Output) })
	c.Flags().BoolVar(&follow, "follow", false, "wait until the pipeline has ended, and exit with 1 unless it has completed")
	f.sweep.addTableFlags(c)
	c.Flags().Lookup("parse").Usage += " (default: as in the run)"
	return c
}

// fetchTasks returns the tasks of a pipeline's stored table, and sets the flags that the table records.
func (f *RunFlags) fetchTasks(ctx context.Context, s outputSource) (tasktable.Tasks, error) {
	res, err := s.api.GetTable(ctx, &operatorv1.GetTableRequest{Id: s.id})
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		err = core.Exitf(core.ExitRefused, "this orchestrator's release stores no tables: repeat the original shardy run")
	}
	if err != nil {
		return tasktable.Tasks{}, err
	}
	table, err := tasktable.FromStored(res.Rows)
	if err != nil {
		return table.Tasks, err
	}
	f.keepStderr = table.Stderr
	f.outputFiles = res.Rows.GetOutputFiles() && !f.toStdout()
	f.sweep.archives = table.Archives
	if !f.Changed("parse") {
		f.sweep.parse = res.Rows.GetParse()
	}
	f.sweep.rows, err = sweep.NewStore("")
	for part := uint32(1); err == nil; part++ {
		err = appendTasks(&table, res, f.sweep.rows)
		if err != nil || part >= res.Parts {
			break
		}
		res, err = s.api.GetTable(ctx, &operatorv1.GetTableRequest{Id: s.id, Part: part})
	}
	return table.Tasks, err
}

// appendTasks adds the tasks of a part to the table, which keeps their values in store.
func appendTasks(table *tasktable.Table, part *operatorv1.GetTableResponse, store *sweep.Store) error {
	table.Tasks.Values = store.Get
	for n := range int(part.Tasks) {
		values, err := table.StoredValues(part.Rows, n)
		if err != nil {
			return err
		}
		if err := store.Put(table.Tasks.Len, values...); err != nil {
			return err
		}
		table.Tasks.Len++
	}
	return nil
}

// writePresent writes the table of a pipeline in any state, and says how far it can be relied on.
func (o *sweepOutput) writePresent(ctx context.Context, s outputSource) error {
	a := o.app
	if err := o.open(); err != nil {
		return err
	}
	defer o.close()
	var ended error
	if s.follow {
		_, ended = watchPipeline(ctx, a, s.api, s.id, newProgress(a))
		if _, stopped := errors.AsType[*client.EndedError](ended); ended != nil && !stopped {
			return ended
		}
	}
	// The state is read first, because a statement must not cover outputs that were read before their correction.
	res, err := s.api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: s.id})
	if err != nil {
		return err
	}
	p := res.Pipeline
	completed := p.GetState() == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED
	o.present = !completed
	if _, err := o.download(ctx, s); err != nil {
		return err
	}
	r := TableResult{ID: s.id, Completed: completed, Tasks: o.table.Tasks.Len, Unfinished: o.summary.Unfinished, Checks: checksOf(p)}
	if !completed {
		warn(a, fmt.Sprintf("the table is provisional: the pipeline's state is %s, with %d of %s unfinished",
			core.EnumName(p.GetState()), r.Unfinished, phrase.Count(r.Tasks, "task")))
	}
	printStatement(a, p)
	if err := cmp.Or(ended, o.report()); err != nil || !a.JSON {
		return err
	}
	r.Notes = a.Notes
	return a.PrintJSON(r)
}

// storeTable uploads the description from which "pipeline table" and the dashboard make the sweep's table.
func (c *computation) storeTable(ctx context.Context) (parts []*eventv1.TablePart, err error) {
	last := c.flags.lastStage()
	layout := &eventv1.TableRows{Parse: c.flags.sweep.parse, KeepStderr: last.keepStderr, OutputFiles: last.outputFiles}
	err = tasktable.Encode(layout, c.batch.tasks.Sent(), func(part []byte, tasks int) error {
		refs, err := c.api.Upload(ctx, client.Chunks([][]byte{part}), nil)
		if err == nil {
			parts = append(parts, &eventv1.TablePart{Rows: refs[0], Tasks: uint32(tasks)})
		}
		return err
	})
	if errors.Is(err, tasktable.ErrTooLarge) {
		warn(c.app, "only this command can write the table, because "+err.Error())
		return nil, nil
	}
	return parts, err
}
