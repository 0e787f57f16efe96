package submit

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"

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

// TableCommand returns the command that writes the table of a sweep.
func TableCommand(ws *Workspace, id string) string {
	return ws.CommandLine("pipeline table %s -o table.csv", id)
}

// WriteTable writes the stored table of a sweep in any state. Of f, it uses the output and the form of the table. If
// follow is set, it first waits for the pipeline to end.
func WriteTable(
	ctx context.Context, ws *Workspace, api *Remote, id string, follow bool, f *Request,
) (TableResult, error) {
	defer f.Close()
	source := outputSource{ws: ws, api: api, id: id, follow: follow}
	tasks, err := f.fetchTasks(ctx, source)
	if err != nil {
		return TableResult{}, err
	}
	o, err := newSweepOutput(ws, f, tasks, tasks)
	if err != nil {
		return TableResult{}, err
	}
	return o.writePresent(ctx, source)
}

// fetchTasks returns the tasks of a pipeline's stored table, and sets the flags that the table records.
func (f *Request) fetchTasks(ctx context.Context, s outputSource) (tasktable.Tasks, error) {
	res, err := s.api.GetTable(ctx, &operatorv1.GetTableRequest{Id: s.id})
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		err = Refusedf("this orchestrator's release stores no tables: repeat the original shardy run")
	}
	if err != nil {
		return tasktable.Tasks{}, err
	}
	table, err := tasktable.FromStored(res.Rows)
	if err != nil {
		return table.Tasks, err
	}
	f.KeepStderr = table.Stderr
	f.OutputFiles = res.Rows.GetOutputFiles() && !f.ToStdout()
	f.Sweep.archives = table.Archives
	if !f.IsGiven("parse") {
		f.Sweep.Parse = res.Rows.GetParse()
	}
	f.Sweep.rows, err = sweep.NewStore("")
	for part := uint32(1); err == nil; part++ {
		err = appendTasks(&table, res, f.Sweep.rows)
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
func (o *sweepOutput) writePresent(ctx context.Context, s outputSource) (r TableResult, err error) {
	ws := o.ws
	if err := o.open(); err != nil {
		return r, err
	}
	defer o.close()
	var ended error
	if s.follow {
		_, ended = s.api.Progress.Pipeline(s.id, 0, "").Wait(ctx)
		if _, stopped := errors.AsType[*client.EndedError](ended); ended != nil && !stopped {
			return r, ended
		}
	}
	// The state is read first, because a statement must not cover outputs that were read before their correction.
	res, err := s.api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: s.id})
	if err != nil {
		return r, err
	}
	p := res.Pipeline
	completed := p.GetState() == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED
	o.present = !completed
	if _, err := o.download(ctx, s); err != nil {
		return r, err
	}
	r = TableResult{ID: s.id, Completed: completed, Tasks: o.table.Tasks.Len, Unfinished: o.summary.Unfinished, Checks: ChecksOf(p)}
	if !completed {
		ws.Warn(fmt.Sprintf("the table is provisional: the pipeline's state is %s, with %d of %s unfinished",
			enumName(p.GetState()), r.Unfinished, phrase.Count(r.Tasks, "task")))
	}
	LogStatement(ws, p)
	err = cmp.Or(ended, o.report())
	r.Notes = ws.Notes
	return r, err
}

// storeTable uploads the description from which "pipeline table" and the dashboard make the sweep's table.
func (c *computation) storeTable(ctx context.Context) (parts []*eventv1.TablePart, err error) {
	last := c.req.lastStage()
	layout := &eventv1.TableRows{Parse: c.req.Sweep.Parse, KeepStderr: last.KeepStderr, OutputFiles: last.OutputFiles}
	err = tasktable.Encode(layout, c.batch.tasks.Sent(), func(part []byte, tasks int) error {
		refs, err := c.api.Upload(ctx, client.Chunks([][]byte{part}), nil)
		if err == nil {
			parts = append(parts, &eventv1.TablePart{Rows: refs[0], Tasks: uint32(tasks)})
		}
		return err
	})
	if errors.Is(err, tasktable.ErrTooLarge) {
		c.ws.Warn("only this command can write the table, because " + err.Error())
		return nil, nil
	}
	return parts, err
}
