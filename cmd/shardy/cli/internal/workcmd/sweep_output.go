package workcmd

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/admission/link"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/sweep"
	"github.com/shardy-network/orchestrator/events/phrase"
)

// unknownCause describes a failure for which the orchestrator has given no cause.
const unknownCause = "unknown cause"

// A sweepOutput collects the outcomes of a sweep's tasks while they run, and writes the table and the directories once
// the pipeline has completed. Corrections thus never leave a wrong row, even in a pipe.
type sweepOutput struct {
	app       *core.App
	table     sweep.Table
	file, dir string // see RunFlags.tableOutput
	archives  bool

	// store holds for each task the cause of its failure, or "", and then its standard error or its output.
	store     *sweep.Store
	summary   sweep.Summary
	allFailed bool
}

// newSweepOutput returns the output that the flags describe. It does not touch any file.
func newSweepOutput(a *core.App, f *RunFlags, grid *sweep.Grid) (o *sweepOutput, err error) {
	last := f.lastStage()
	o = &sweepOutput{app: a, archives: last.outputFiles || last.keepStderr}
	o.file, o.dir = f.tableOutput()
	o.table = sweep.Table{Grid: grid, Stderr: last.keepStderr}
	switch o.dir {
	case "":
	case "-":
		return nil, CheckOutputDir(o.dir)
	case f.Output:
		o.table.Directory = "."
	default:
		o.table.Directory = filepath.Base(o.dir)
	}
	o.table.Format, err = f.sweep.tableFormat(f.Output)
	if err != nil {
		return nil, err
	}
	o.table.Parser, err = sweep.NewParser(f.sweep.parse)
	if err := cmp.Or(err, o.table.Validate()); err != nil {
		return nil, core.Usage(err)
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
	if to, err := core.FindDestination(o.file); err == nil && !to.Direct && o.file != "-" && o.file != "" {
		dir = core.DirOf(to.Name)
	}
	o.store, err = sweep.NewStore(dir)
	return err
}

// runToTable is run for an output that is a table.
func (c *computation) runToTable(ctx context.Context, o *sweepOutput) error {
	c.attachID = cmp.Or(c.flags.requestID, "sweep-"+strings.ToLower(rand.Text()))
	if c.flags.detach {
		err := c.run(ctx)
		if err == nil {
			c.app.Logf("to write the table: %s", c.attachCommand())
			c.app.Logf("it needs the same parameters, files and standard input")
		}
		return err
	}
	if err := o.open(); err != nil {
		return err
	}
	defer o.store.Close()
	c.download = o.download
	if err := c.run(ctx); err != nil {
		// A pipeline without any output fails. Its table lists the causes, but must not replace earlier results.
		o.allFailed = int(min(c.result.Failed, c.flags.failures)) == o.table.Grid.Len
		if o.allFailed && !isRegular(o.file) {
			_, tableErr := o.download(ctx, outputSource{app: c.app, api: c.api, id: c.result.ID})
			return errors.Join(err, tableErr)
		}
		return err
	}
	if n := o.summary.Encoded; n > 0 {
		c.app.AddNotes(fmt.Sprintf("the table has %s that is not UTF-8 text, written as %s followed by base64",
			"content in "+phrase.Count(n, "cell"), sweep.BinaryPrefix))
		c.result.Notes = c.app.Notes
	}
	if n := o.summary.Unparsed; n > 0 {
		return core.Exitf(core.ExitFailed, "--parse cannot read %s, which the table has in the column \"output\"; the first is that of %s",
			phrase.Count(n, "output"), o.summary.FirstUnparsed)
	}
	return nil
}

// download implements computation.download.
func (o *sweepOutput) download(ctx context.Context, s outputSource) (size uint64, err error) {
	err = o.collect(ctx, s)
	_, changed := errors.AsType[contentError](err)
	for again := changed; again || core.Reason(err) == reasonCorrected; again = false {
		if err := awaitEnd(ctx, s.api, s.id); err != nil {
			return 0, err
		}
		err = o.collect(ctx, s)
	}
	if err != nil {
		return 0, err
	}
	out, err := o.app.OpenOutput(ctx, o.file)
	if err != nil {
		return 0, err
	}
	o.summary, err = o.table.Write(out, o.outcome)
	if err == nil && o.dir != "" {
		err = o.writeDirectories(ctx)
	}
	return o.summary.Bytes, out.Finish(err)
}

// collect fills the store. It returns a contentError if an outcome has changed while it was read.
func (o *sweepOutput) collect(ctx context.Context, s outputSource) error {
	known := make([]bool, o.table.Grid.Len)
	o.store.Reset(len(known))
	put := func(task *uint32, texts ...string) error {
		if task == nil || int64(*task) >= int64(len(known)) {
			return core.Exitf(core.ExitFailed, "the pipeline has an outcome that belongs to none of the %d tasks", len(known))
		}
		known[*task] = texts != nil
		return o.store.Put(int(*task), texts...)
	}
	for r, err := range s.api.Results(ctx, s.id) {
		var texts []string
		if err == nil && r.Output != nil {
			var data []byte
			data, err = readResult(ctx, s.api, r)
			texts = []string{"", string(data)}
		}
		if err != nil {
			return err
		}
		if err := put(r.InputChunk, texts...); err != nil {
			return err
		}
	}
	p, err := s.api.Wait(ctx, s.id, nil)
	if err != nil && (!o.allFailed || p == nil) {
		return err
	}
	if p.Failed > 0 {
		for c, err := range s.api.FailedChunks(ctx, s.id) {
			if err != nil {
				return err
			}
			stderr, _ := link.SplitErrors(c.Stderr)
			if err := put(c.InputChunk, cmp.Or(c.Cause, unknownCause), stderr); err != nil {
				return err
			}
		}
	}
	if task := slices.Index(known, false); task >= 0 {
		return contentError{fmt.Errorf("the outcome of %s has changed: run the command again", o.table.Grid.Describe(task))}
	}
	return nil
}

func (o *sweepOutput) outcome(task int) (outcome sweep.Outcome, err error) {
	stored, err := o.store.Get(task)
	switch {
	case err != nil:
		return outcome, err
	case stored[0] != "":
		return sweep.Outcome{Failure: stored[0], Stderr: stored[1]}, nil
	}
	return o.success(task, stored[1])
}

// success returns the outcome of a task that has an output.
func (o *sweepOutput) success(task int, output string) (outcome sweep.Outcome, err error) {
	if !o.archives {
		return sweep.Outcome{Stdout: output}, nil
	}
	streams := map[string]*string{"stdout": &outcome.Stdout, "stderr": &outcome.Stderr}
	for archive := tar.NewReader(strings.NewReader(output)); ; {
		member, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return outcome, nil
		}
		if err == nil && streams[member.Name] != nil {
			var data []byte
			data, err = io.ReadAll(io.LimitReader(archive, int64(len(output))))
			*streams[member.Name] = string(data)
		}
		if err != nil {
			return outcome, fmt.Errorf("the output of %s is not an archive: %w", o.table.Grid.Describe(task), err)
		}
	}
}
