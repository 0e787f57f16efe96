package submit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/client/submit/sweep"
	"github.com/shardy-network/orchestrator/projections/tasktable"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A sweepOutput collects the outcomes of a sweep's tasks while they run, and writes the table and the directories once
// the pipeline has completed or offers its outputs unchecked. Corrections until then leave no wrong row, even in a pipe.
type sweepOutput struct {
	ws        *Workspace
	table     tasktable.Table
	sent      tasktable.Tasks // the table's tasks without their local columns
	file, dir string          // see Request.tableOutput
	// present says that the table has the outcomes so far, whatever the state of the pipeline.
	present bool
	dirs    *taskDirs // in dir

	// store holds for each task the cause of its failure, or "", and then its standard error or its output.
	store   *outcomeStore
	summary tasktable.Summary
}

// newSweepOutput returns the output that the flags describe. It does not touch any file.
func newSweepOutput(ws *Workspace, f *Request, tasks, sent tasktable.Tasks) (o *sweepOutput, err error) {
	last := f.lastStage()
	o = &sweepOutput{ws: ws, sent: sent}
	o.file, o.dir = f.tableOutput()
	o.table = tasktable.Table{
		Tasks:      tasks,
		Stderr:     last.KeepStderr,
		Archives:   last.OutputFiles || last.KeepStderr || f.Sweep.archives,
		PlainCells: f.Sweep.PlainCells,
		FirstRules: f.hasFirstRules(),
	}
	o.dirs = f.taskDirs(o.dir)
	switch o.dir {
	case "":
	case "-":
		return nil, CheckOutputDir(o.dir)
	case f.Output:
		o.table.Directory = "."
	default:
		o.table.Directory = filepath.Base(o.dir)
	}
	o.table.Format, err = f.Sweep.TableFormat(f.Output)
	if err != nil {
		return nil, err
	}
	o.table.Parser, err = tasktable.NewParser(f.Sweep.Parse)
	if err := cmp.Or(err, o.table.Validate()); err != nil {
		return nil, usage(err)
	}
	return o, nil
}

// open reports an output that cannot be written, and creates the store. That may grow as large as the output, so it is
// on the same file system.
func (o *sweepOutput) open() (err error) {
	if o.dir != "" {
		if err := o.claimDirectory(); err != nil {
			return err
		}
	}
	if err := checkOutputSpace(o.file, false); err != nil {
		return err
	}
	dir := ""
	if to, err := findDestination(o.file); err == nil && !to.Direct && o.file != "-" && o.file != "" {
		dir = DirOf(to.Name)
	}
	o.store, err = newOutcomeStore(dir)
	return err
}

func (o *sweepOutput) close() {
	o.store.Close()
	reportKept(o.ws, o.dirs)
}

func (o *sweepOutput) describe(task int) string { return sweep.Describe(o.table.Tasks, task) }

// runToTable is run for an output that is a table.
func (c *computation) runToTable(ctx context.Context, o *sweepOutput) error {
	if c.req.Detach {
		err := c.run(ctx)
		if err == nil {
			c.ws.Logf("to write the table: %s", c.attachCommand())
			c.ws.Logf("it needs the same parameters, files and standard input")
		}
		return err
	}
	if err := o.open(); err != nil {
		return err
	}
	defer o.close()
	c.download = o.download
	if err := c.run(ctx); err != nil {
		// A pipeline without any output fails. Its table lists the causes, but must not replace earlier results.
		allFailed := int(min(c.result.Failed, c.req.MaxFailures)) == o.table.Tasks.Len
		if allFailed && !isRegular(o.file) {
			o.present = true
			_, tableErr := o.download(ctx, outputSource{ws: c.ws, api: c.api, id: c.result.ID})
			return errors.Join(err, tableErr)
		}
		return err
	}
	err := o.report()
	c.result.Notes = c.ws.Notes
	return err
}

// report tells the user what is unusual about the table that was written. Unparsed outputs are an error.
func (o *sweepOutput) report() error {
	if n := o.summary.Escaped; n > 0 {
		o.ws.Logf("the table has an apostrophe in %s that a spreadsheet would take for a formula: --plain-cells omits it",
			phrase.Count(n, "cell"))
	}
	if n := o.summary.Encoded; n > 0 {
		o.ws.AddNotes(fmt.Sprintf("the table has %s that is not UTF-8 text, written as %s followed by base64",
			"content in "+phrase.Count(n, "cell"), tasktable.BinaryPrefix))
	}
	if n := o.summary.Unparsed; n > 0 {
		return Failedf("--parse cannot read %s, which the table has in the column \"output\"; the first is that of %s: %w",
			phrase.Count(n, "output"), o.describe(o.summary.FirstUnparsed), o.summary.ParseError)
	}
	return nil
}

// download implements computation.download.
func (o *sweepOutput) download(ctx context.Context, s outputSource) (size uint64, err error) {
	err = o.collect(ctx, s)
	_, changed := errors.AsType[contentError](err)
	for again := changed; again || client.Reason(err) == reasonCorrected; again = false {
		if !o.present {
			if err := s.awaitEnd(ctx); err != nil {
				return 0, err
			}
		}
		err = o.collect(ctx, s)
	}
	if err == nil {
		err = s.checkAccepted(ctx)
	}
	if err != nil {
		return 0, err
	}
	if o.dir == "" {
		err = o.write(ctx)
	} else {
		err = o.dirs.Locked(ctx, func() error { return o.write(ctx) })
	}
	return o.summary.Bytes, err
}

// write writes the table and the directories from the store.
func (o *sweepOutput) write(ctx context.Context) error {
	out, err := o.ws.OpenOutput(ctx, o.file)
	if err != nil {
		return err
	}
	o.summary, err = o.table.Write(out, o.outcome)
	if err == nil && o.dir != "" {
		err = o.writeDirectories(ctx)
	}
	if err := out.Finish(err); err != nil || !o.hasTableInside() {
		return err
	}
	return o.dirs.RecordFile(filepath.Base(o.file))
}

// collect fills the store. It returns a contentError if an outcome has changed while it was read.
func (o *sweepOutput) collect(ctx context.Context, s outputSource) error {
	known := make([]bool, o.table.Tasks.Len)
	o.store.reset(len(known))
	put := func(task *uint32, output *heldOutput, texts ...string) error {
		if task == nil || int64(*task) >= int64(len(known)) {
			return Failedf("the pipeline has an outcome that belongs to none of the %d tasks", len(known))
		}
		known[*task] = output != nil || texts != nil
		if output != nil {
			return o.store.putOutput(int(*task), *output)
		}
		return o.store.Put(int(*task), texts...)
	}
	results := s.api.UncheckedResults(ctx, s.id, s.onUnchecked())
	if o.present {
		results = watchResults(ctx, s.api, &operatorv1.WatchResultsRequest{Id: s.id, NoWait: true})
	}
	for r, err := range results {
		var output *heldOutput
		if err == nil && r.Output != nil {
			output = new(heldOutput)
			*output, err = readResult(ctx, s.api, r, o.store.Store)
		}
		if err != nil {
			return err
		}
		if err := put(r.InputChunk, output); err != nil {
			return err
		}
	}
	if !o.present {
		if _, err := s.wait(ctx); err != nil {
			return err
		}
	}
	for c, err := range s.api.FailedChunks(ctx, s.id) {
		if err != nil {
			return err
		}
		failed := tasktable.Failed(c)
		if err := put(c.InputChunk, nil, failed.Failure, failed.Stderr); err != nil {
			return err
		}
	}
	if task := slices.Index(known, false); task >= 0 && !o.present {
		return contentError{fmt.Errorf("the outcome of %s has changed: run the command again", o.describe(task))}
	}
	return nil
}

func (o *sweepOutput) outcome(task int) (outcome tasktable.Outcome, err error) {
	output, texts, err := o.store.get(task)
	switch {
	case err != nil:
		return outcome, err
	case output != nil:
		return o.success(output)
	case texts == nil:
		return tasktable.Outcome{Unfinished: true}, nil
	}
	return tasktable.Outcome{Failure: texts[0], Stderr: texts[1]}, nil
}

// success is like tasktable.Table.Success, but does not read the files in an archive.
func (o *sweepOutput) success(output *io.SectionReader) (tasktable.Outcome, error) {
	if o.table.Archives {
		return tasktable.ArchiveOutcome(output, output.Size())
	}
	data, err := readSection(output)
	if err != nil {
		return tasktable.Outcome{}, err
	}
	return o.table.Success(string(data))
}
