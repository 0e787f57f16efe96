package submit

import "context"

// RunResult is the output of "shardy run --json".
type RunResult struct {
	ID          string   `json:"id"`
	Module      string   `json:"module"`
	Chunks      int      `json:"chunks"`
	Failed      uint32   `json:"failed"`
	InputBytes  int      `json:"input_bytes"`
	OutputBytes uint64   `json:"output_bytes"`
	Output      string   `json:"output"`
	Reused      uint32   `json:"reused"`             // chunks of all stages that took an earlier verdict
	Notes       []string `json:"notes,omitempty"`    // messages about input that was skipped, changed or has failed
	Estimate    string   `json:"estimate,omitempty"` // the cost of --max-wrong-per-million, in words
	Checks
}

// A Run is a request whose programs and input have been read and checked. Nothing has been uploaded yet.
type Run struct {
	ws    *Workspace
	api   *Remote
	req   *Request
	batch Batch
	table *sweepOutput // nil unless the output is a table
}

// Prepare returns the run of a module, which was read from file, and of the later stages of f. It refuses one that would
// send credentials, if f says so. The caller closes f when the run has ended.
func Prepare(ctx context.Context, ws *Workspace, api *Remote, file string, module []byte, f *Request) (*Run, error) {
	b, table, err := readRun(ctx, ws, api, file, module, f)
	if err != nil {
		return nil, err
	}
	r := &Run{ws: ws, api: api, req: f, batch: b, table: table}
	if err := r.batch.examine(ctx, ws, api, f); err != nil {
		return nil, err
	}
	return r, nil
}

// Execute submits the run. Unless the request is detached, it waits for the end and writes the output and the provenance.
// If it returns before a long check, the result says so, and the provenance is not written.
func (r *Run) Execute(ctx context.Context) (_ RunResult, err error) {
	f := r.req
	c := &computation{ws: r.ws, api: r.api, batch: r.batch, req: f}
	if r.table != nil {
		err = c.runToTable(ctx, r.table)
	} else {
		err = c.runToOutput(ctx, f.outputOptions())
	}
	if err == nil && f.Recorder != nil && !c.result.Unchecked {
		err = f.Recorder.Finish(ctx, r.ws, r.api, c.result.ID, r.batch.converter(f, r.table))
	}
	return c.result, err
}

// readRun returns the batch of a run, and its output if that is a table. A replay needs no api.
func readRun(
	ctx context.Context, ws *Workspace, api *Remote, file string, module []byte, f *Request,
) (b Batch, table *sweepOutput, err error) {
	b, err = readBatch(ctx, ws, api, file, module, f)
	if err != nil {
		return b, nil, err
	}
	ws.AddNotes(b.notes...)
	if f.hasTable() {
		table, err = newSweepOutput(ws, f, b.tasks.All(), b.tasks.Sent())
	}
	return b, table, err
}

// runToOutput is computation.run for outputs that are written as they are.
func (c *computation) runToOutput(ctx context.Context, output OutputOptions) error {
	ws, f := c.ws, c.req
	c.output = &output
	if output.Files && !f.ToStdout() {
		if err := ws.DeclareOutputFiles(f.Output, c.batch.Names, f.Input); err != nil {
			return err
		}
	}
	if f.Detach {
		err := c.run(ctx)
		if err == nil && (f.HeaderOnce || output.ToDir()) {
			ws.Logf("to download the output: %s", ws.CommandLine("pipeline output %s --follow%s", c.result.ID, output.arguments()))
		}
		return err
	}
	if err := output.Check(); err != nil {
		return err
	}
	if output.ToDir() {
		return c.runToDir(ctx)
	}
	c.download = func(ctx context.Context, s outputSource) (uint64, error) {
		s.headerOnce = f.HeaderOnce
		return s.toFile(ctx, f.Output)
	}
	return c.run(ctx)
}
