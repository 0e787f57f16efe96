package submit

import (
	"context"
	"errors"
	"os"

	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/client"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// OutputOptions say where and how the output of a pipeline is written.
type OutputOptions struct {
	To         string // a file, "-" for the workspace's stream, or a directory if ToDir says so
	HeaderOnce bool   // the first line of each output is a header, which is written once
	Files      bool   // each output is a file with the name of its input
	Archives   bool   // each output is an archive, which is unpacked into a subdirectory
}

// A Download is a request for the outputs of a pipeline's last stage.
type Download struct {
	Pipeline string
	Output   OutputOptions // must have passed Check
	Follow   bool          // write the outputs while the pipeline runs
	Partial  bool          // accept a pipeline that has failed or was cancelled
	// WaitForCheck implies Follow, and does not accept outputs that are offered unchecked.
	WaitForCheck bool
}

// Write writes the outputs, and then prints and returns how well they were checked. That is zero if it is unknown.
func (d Download) Write(ctx context.Context, ws *Workspace, api *Remote) (Checks, error) {
	s := outputSource{ws: ws, api: api, id: d.Pipeline, follow: d.Follow || d.WaitForCheck, partial: d.Partial}
	command := func() string { return d.Output.checkedCommand(ws, d.Pipeline) }
	if !d.WaitForCheck {
		s.unchecked = &uncheckedDownload{command: command}
	}
	if err := d.Output.write(ctx, s); err != nil {
		return Checks{}, err
	}
	p, err := s.stateAfterDownload(ctx)
	if p == nil || err != nil {
		return Checks{}, err
	}
	checks := ChecksOf(p)
	LogStatement(ws, p)
	if IsUnchecked(p) {
		checks.WaitCommand = command()
		logLater(ws, p.Id, checks.WaitCommand)
	}
	return checks, nil
}

// stateAfterDownload returns the state that describes the output, or nil if it is unknown.
func (s outputSource) stateAfterDownload(ctx context.Context) (*operatorv1.Pipeline, error) {
	if s.tookUnchecked() {
		return s.wait(ctx)
	}
	return EndedPipeline(ctx, s.api, s.id), nil
}

// ToDir reports whether each chunk has its own files.
func (f OutputOptions) ToDir() bool { return f.Files || f.Archives }

// arguments returns the flags as they would be typed, with a leading space.
func (f OutputOptions) arguments() shellText {
	text := " -o " + safetext.QuoteShell(f.To)
	switch {
	case f.ToDir() && (f.To == "" || f.To == "-"):
		text = " -o DIRECTORY"
	case f.To == "":
		text = " -o FILE"
	}
	for _, flag := range []struct {
		name string
		set  bool
	}{{" --header-once", f.HeaderOnce}, {" --files", f.Files}, {" --output-files", f.Archives}} {
		if flag.set {
			text += flag.name
		}
	}
	return shellText(text)
}

// Check reports an output that cannot be written, before any work is done.
func (f OutputOptions) Check() error {
	if f.HeaderOnce && f.ToDir() {
		return Usagef("--header-once applies to a single output, but each chunk has its own files: omit it")
	}
	if err := checkOutputSpace(f.To, f.ToDir()); err != nil || !f.Archives {
		return err
	}
	return markOutputDir(f.To)
}

// write downloads the output of a pipeline.
func (f OutputOptions) write(ctx context.Context, s outputSource) error {
	if !f.ToDir() {
		s.headerOnce = f.HeaderOnce
		_, err := s.toFile(ctx, f.To)
		return err
	}
	if err := checkHasFiles(ctx, s); err != nil {
		return err
	}
	w := &dirWriter{ws: s.ws, api: s.api, dir: f.To, byOrigin: f.Files}
	if f.Archives {
		w.archives = &taskDirs{Dir: w.dir}
		defer reportKept(s.ws, w.archives)
	}
	if _, err := w.download(ctx, s); err != nil {
		return err
	}
	p, err := s.wait(ctx) // It may have failed.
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
	case hasOutput(p):
	case p.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING:
		if !s.follow {
			return Refusedf("the pipeline is running: --follow waits for its output")
		}
	case p.Stage+1 < p.Stages:
		return Refusedf("the pipeline has stopped in stage %d of %d, so it has no files: resume it", p.Stage+1, p.Stages)
	case !s.partial:
		return Refusedf("the pipeline is %s: --partial downloads its verified outputs", enumName(p.State))
	}
	return nil
}

// checkOutputSpace writes and removes a 64 KiB file where the output will go, so that a full or
// read-only file system is reported before any work is submitted.
func checkOutputSpace(name string, isDir bool) error {
	dir := name
	if isDir {
		if err := CheckOutputDir(name); err != nil {
			return err
		}
	} else {
		if name == "-" || name == "" {
			return nil
		}
		to, err := findDestination(name)
		if err != nil || to.Direct {
			return err
		}
		dir = DirOf(to.Name)
	}
	f, err := os.CreateTemp(dir, ".shardy-*")
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, 64<<10))
	return errors.Join(err, f.Close(), os.Remove(f.Name()))
}

// AwaitResumed shows a pipeline's progress until it ends, and then downloads its output or reports its failure.
func AwaitResumed(
	ctx context.Context, ws *Workspace, api *Remote, id string, output OutputOptions,
) (*operatorv1.Pipeline, error) {
	s := outputSource{ws: ws, api: api, id: id}
	p, err := s.api.Progress.Pipeline(s.id, 0, "").Wait(ctx)
	if _, ended := errors.AsType[*client.EndedError](err); err != nil && !ended {
		if client.Reason(err) != reasonRestored {
			reportStillRunning(ws, s.id, "")
		}
		return nil, err
	}
	defer LogStatement(ws, p)
	failureReport{ws: ws, api: s.api, pipeline: p, output: &output, again: "the original shardy run again"}.print(ctx)
	switch {
	case err != nil && output.ToDir() && p.Stage+1 == p.Stages:
		s.partial = true
		return nil, errors.Join(err, output.write(ctx, s))
	case err != nil:
		return nil, err
	case output.To == "" && p.HasTable:
		ws.Logf("to write the table: %s", TableCommand(ws, s.id))
		return p, nil
	case output.To == "":
		ws.Logf("to download the output: %s", ws.CommandLine("pipeline output %s -o FILE", s.id))
		return p, nil
	}
	return p, output.write(ctx, s)
}
