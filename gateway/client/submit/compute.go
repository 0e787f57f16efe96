package submit

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/client/submit/sweep"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A computation is one pipeline that a command submits, feeds and waits for.
type computation struct {
	ws    *Workspace
	api   *Remote
	batch Batch
	req   *Request
	// download, if set, receives the output and returns its size. It runs while the pipeline does,
	// unless the orchestrator cannot send the output before the end.
	download func(context.Context, outputSource) (uint64, error)

	// output holds the flags with which another command would download the same output. It is nil if the caller
	// converts the output, so that no other command can.
	output *OutputOptions
	// implicitBound says that the user has not requested the bound in flags, and needs no warning about it.
	implicitBound bool

	result    RunResult
	ended     *operatorv1.Pipeline // the last state of the pipeline, once it has ended or offers its outputs unchecked
	choice    requestChoice
	limits    contentLimits
	streaming bool // the orchestrator accepts chunks and sends output while a pipeline runs
	input     *client.Submission
	upload    UploadProgress
	dates     sameSeedFinder
}

// Compute admits the module and submits the chunks as a pipeline, which starts on the first chunks
// while the others are uploaded. Unless --detach is set, it waits for the pipeline to end.
func Compute(ctx context.Context, ws *Workspace, api *Remote, b Batch, f *Request) (RunResult, error) {
	c := &computation{ws: ws, api: api, batch: b, req: f}
	err := c.run(ctx)
	return c.result, err
}

func (c *computation) run(ctx context.Context) error {
	ws, b := c.ws, &c.batch
	if err := c.req.checkPool(ctx, c.api); err != nil {
		return err
	}
	var err error
	c.limits, err = readContentLimits(ctx, c.api)
	if err != nil {
		return err
	}
	if err := c.checkLargest(nil, 0); err != nil {
		return err
	}
	work, memory, err := c.firstTemplate(ctx)
	if err != nil {
		return err
	}
	if err := c.checkLargest(work, memory); err != nil {
		return err
	}
	c.limits.setDefaultOutput(work, memory)
	c.limits.raiseDefaultFuel(work, memory, c.req)
	c.result = RunResult{Module: hex.EncodeToString(work.Module), Output: c.req.Output, Notes: ws.Notes}
	spec, err := c.prepare(ctx, work)
	if err != nil {
		return err
	}
	if err := c.submit(ctx, spec); err != nil {
		return err
	}
	if n := max(b.Count(), c.result.Chunks); n > 0 {
		ws.Logf("pipeline %s: %s", c.result.ID, phrase.Count(n, "chunk"))
	} else {
		ws.Logf("pipeline %s: computing while the input is read", c.result.ID)
	}
	if c.choice.joined {
		ws.Logf("this pipeline was already running with the same work, so nothing is computed twice")
	}
	if len(spec.Table) > 0 {
		ws.Logf("to get the table at any time: %s", TableCommand(ws, c.result.ID))
	}
	if !c.implicitBound {
		c.result.Estimate = AnnounceBound(ctx, ws, c.api, c.result.ID, spec)
	}
	c.warnOfEqualDates()
	defer c.warnOfEqualDates() // The rest of the input is still to be read.
	c.result.Notes = ws.Notes
	if c.req.Detach {
		done := ws.Waiting("the rest of the input")
		err = c.finishInput(ctx)
		done()
	} else {
		err = c.await(ctx)
	}
	if client.Reason(err) == reasonRestored {
		reportRestored(ws, c.result.ID, c.choice.shared || c.req.RequestID != "")
	} else if err != nil && !c.input.Complete() {
		c.abandonInput(ctx, err)
	}
	return err
}

// runToDir is run for an output that is a directory. If the pipeline fails, the verified outputs are
// written all the same.
func (c *computation) runToDir(ctx context.Context) error {
	w := &dirWriter{ws: c.ws, api: c.api, dir: c.output.To, names: c.batch.Names}
	if c.output.Archives {
		w.archives = c.req.taskDirs(w.dir)
		defer reportKept(c.ws, w.archives)
	}
	if !c.output.Files {
		w.names = nil
	}
	c.download = func(ctx context.Context, s outputSource) (uint64, error) {
		if !c.streaming {
			return w.downloadInOrder(ctx, s, c.result.Failed > 0)
		}
		return w.download(ctx, s)
	}
	err := c.run(ctx)
	if c.input == nil || !c.streaming {
		return err
	}
	if c.ended != nil {
		err = c.finishDir(ctx, w, err)
	}
	if err != nil {
		return w.withLeftovers(err)
	}
	return nil
}

// finishDir brings the directory up to date with a pipeline that has ended. err is the result of the run.
func (c *computation) finishDir(ctx context.Context, w *dirWriter, err error) error {
	if !hasOutput(c.ended) {
		if c.ended.Rewinds > 0 { // The first download may have been stopped before it learnt of that.
			err = errors.Join(err, w.removeWritten())
		}
		_, rest := w.download(ctx, outputSource{ws: c.ws, api: c.api, id: c.result.ID})
		err = errors.Join(err, unlessReason(rest, "UNENDED"))
	} else if err != nil {
		return err // The outputs that the download has not reached are not known to be stale.
	}
	return errors.Join(err, w.removeStale(ctx, c.ended))
}

// firstTemplate uploads the code and the shared data of the first stage, and returns the template for its jobs and
// their memory in bytes, which is 0 if it is unknown.
func (c *computation) firstTemplate(ctx context.Context) (_ *eventv1.JobSpec, memory uint64, _ error) {
	ws, b := c.ws, &c.batch
	switch {
	case b.work != nil:
		return b.work, 0, nil
	case b.script != nil:
		return b.script.template(ctx, ws, c.api)
	}
	work, admitted, err := admitWork(ctx, ws, c.api, b.File,
		&operatorv1.AdmitModuleRequest{Module: b.Module, Canary: b.Canary}, &b.SharedData, &c.req.Options)
	if err == nil && b.tasks != nil && admitted.Rewriter < framing.HeaderRewriter {
		return nil, 0, Refusedf("%s was admitted by an earlier release, which has no sweeps: upgrade the orchestrator", b.File)
	}
	if err == nil && b.program && c.req.MaxFailures == 0 && b.MaxFailures == 0 {
		err = checkFit(uint64(b.largest()), work.Shared, admitted.MemoryBytes)
	}
	const presentHost = 9 // the last wasm.RewriterVersion that changed the behaviour of the WASI host
	if err == nil && b.program && admitted.Rewriter < presentHost {
		ws.Logf("%s was admitted by an earlier release, which does not check its stack: upgrade the orchestrator", b.File)
	}
	return work, admitted.GetMemoryBytes(), err
}

// prepare uploads all that the later stages need, and returns the spec of a pipeline whose first stage does work.
func (c *computation) prepare(ctx context.Context, work *eventv1.JobSpec) (*eventv1.PipelineSpec, error) {
	ws := c.ws
	b := &c.batch
	f := c.req
	status, err := c.api.GetStatus(ctx, &operatorv1.GetStatusRequest{})
	if err != nil {
		return nil, err
	}
	c.streaming = status.MaxPipelineChunks > 0
	if o := c.output; !c.streaming && o != nil && !f.Detach && (o.Archives || o.Files && len(b.LaterStages) > 0) {
		return nil, Refusedf(
			"--output-files, and --split files with several stages, need an orchestrator that is fully upgraded",
		)
	}
	warnIfNoWorkerFits(ws, status, work, b)
	later, err := prepareLaterStages(ctx, ws, c.api, *b, f, c.limits)
	if err != nil {
		return nil, err
	}
	stages := append([]*eventv1.StageSpec{{Name: "run", Template: work}}, later...)
	spec := f.pipelineSpec(b.Title, stages)
	spec.MaxFailures = cmp.Or(b.MaxFailures, spec.MaxFailures)
	c.choice, err = c.chooseRequest(ctx, spec)
	if err != nil {
		return nil, err
	}
	spec.RequestId = c.choice.id
	if f.hasTable() && c.choice.storesTables {
		spec.Table, err = c.storeTable(ctx)
	}
	return spec, err
}

// submit submits the pipeline with the first part of its input, or with all of it if the
// orchestrator cannot add chunks later.
func (c *computation) submit(ctx context.Context, spec *eventv1.PipelineSpec) (err error) {
	chunks := &c.batch.Chunks
	if !c.streaming && chunks.Count() > pipeline.MaxChunks {
		return Usagef("the input has %d chunks, but this orchestrator's release accepts 100,000: set a larger --chunk-size", chunks.Count())
	}
	input := c.batch.guarded(c.batch.submitted(c.req), c.req)
	if r := c.req.Recorder; r != nil {
		input, err = r.begin(ctx, c, spec, input)
		if err != nil {
			return err
		}
	}
	if b := &c.batch; b.script != nil || b.program && readsClock(b.Module) {
		input = c.dates.Watch(input)
	}
	defer c.ws.Waiting("the first chunks of the input")()
	c.upload = chunks.newProgress(c.api)
	defer c.upload.Finish()
	c.input, err = c.api.Submit(ctx, spec, input, c.upload.Add)
	if err != nil {
		return err
	}
	c.result.ID = c.input.ID
	c.result.Chunks = int(c.input.Chunks)
	c.result.InputBytes = int(c.input.Bytes)
	return nil
}

// warnOfEqualDates warns once if two of the chunks that have been read would get the same seed from the date.
func (c *computation) warnOfEqualDates() {
	if text := c.dates.Warning(); text != "" && !slices.Contains(c.ws.Notes, text) {
		c.ws.Warn(text)
		c.result.Notes = c.ws.Notes
	}
}

// submitted yields the chunks as jobs receive them, which is after the variables of --chunk-env.
func (b *Batch) submitted(f *Request) iter.Seq[client.Chunk] {
	chunks := b.forClient()
	if !f.ChunkEnv {
		return chunks
	}
	return func(yield func(client.Chunk) bool) {
		i := 0
		for chunk := range chunks {
			env := f.WithChunkEnv(nil, b.fileOf(i, f), i)
			read := chunk.Read
			if chunk.Source != nil {
				joined := new(sweep.Joined)
				joined.AddBytes(env)
				joined.Add(chunk.Source, int64(chunk.Size))
				chunk.Source = joined
			}
			chunk.Size += len(env)
			i++
			chunk.Read = func() ([]byte, error) {
				data, err := read()
				return slices.Concat(env, data), err
			}
			if !yield(chunk) {
				return
			}
		}
	}
}

// finishInput adds the rest of the input to the pipeline.
func (c *computation) finishInput(ctx context.Context) error {
	defer c.upload.Finish()
	err := c.input.Finish(ctx)
	c.result.Chunks = int(c.input.Chunks)
	c.result.InputBytes = int(c.input.Bytes)
	return err
}

// abandonInput deals with a pipeline whose input this command will not complete. If another command may be
// completing it, or may do so later, it continues. Otherwise it is cancelled.
func (c *computation) abandonInput(ctx context.Context, cause error) {
	ws, id := c.ws, c.result.ID
	if _, ended := errors.AsType[*client.EndedError](cause); ended || client.Reason(cause) == "PIPELINE_ENDED" {
		return
	}
	if c.req.RequestID != "" || c.choice.outlives(ctx, cause) {
		if !isRefusal(cause) {
			ws.Logf("the input is incomplete; within a day, the same command continues pipeline %s", id)
			ws.Logf("  to cancel it: %s", ws.CommandLine("pipeline cancel %s", id))
		}
		return
	}
	if c.input.Abandon(ctx) != nil {
		ws.Logf("the input is incomplete; to cancel the pipeline: %s", ws.CommandLine("pipeline cancel %s", id))
		return
	}
	ws.Logf("the input is incomplete, so pipeline %s was cancelled", id)
}

// await completes the input, waits for the pipeline to end and downloads the output, all at once.
// The watch reports the pipeline's failure, so the other two do not.
func (c *computation) await(ctx context.Context) error {
	ws, id := c.ws, c.result.ID
	bar := c.api.Progress.Pipeline(id, uint32(c.batch.Count()), c.result.Estimate)
	// The output of an earlier run must wait until its input has been compared with this one. A terminal
	// shows the progress instead, and gets the output at the end.
	terminal := c.req.ToStdout() && ws.OutIsTerminal
	source := outputSource{ws: ws, api: c.api, id: id, follow: c.input.CanFollow && !terminal}
	if c.choice.shared {
		source.accept = c.checkTolerance
	}
	wait := bar.Wait
	if c.download != nil && !c.req.WaitForCheck {
		source.unchecked = &uncheckedDownload{command: c.checkedCommand}
		wait = bar.WaitForOutput
	}
	group, groupCtx := errgroup.WithContext(ctx)
	inputDone := make(chan struct{})
	c.upload.Mute()
	group.Go(func() error {
		err := c.finishInput(groupCtx)
		if err == nil {
			close(inputDone)
		}
		return unlessReason(err, "PIPELINE_ENDED")
	})
	var downloadErr error
	if c.download != nil && source.follow {
		group.Go(func() error {
			c.result.OutputBytes, downloadErr = c.download(groupCtx, source)
			if hasStopped(downloadErr) {
				return nil
			}
			err := downloadErr
			if err != nil && !readerHasLeft(err) && client.Reason(err) != reasonRestored {
				awaitInput(groupCtx, inputDone, func() {
					bar.Note(fmt.Sprintf("the download failed, but the upload continues: %s", err))
				})
			}
			return err
		})
	}
	var downloaded func()
	group.Go(func() error {
		err := c.noteEnd(wait(groupCtx))
		downloaded = ws.Waiting("the download of the output")
		return err
	})
	err := group.Wait()
	defer downloaded()
	if err == nil && c.download != nil && !source.follow {
		source.follow = IsUnchecked(c.ended) // The offer may be withdrawn.
		c.result.OutputBytes, downloadErr = c.download(ctx, source)
	}
	if err == nil && downloadErr == nil && (source.tookUnchecked() || IsUnchecked(c.ended)) {
		// The watch and the download may have ended at different states.
		c.ended = nil
		err = c.noteEnd(source.wait(ctx))
	}
	if err == nil && hasStopped(downloadErr) { // A correction has failed the pipeline after it completed.
		err = c.noteEnd(c.api.Wait(ctx, id, nil))
	}
	if err == nil {
		err = downloadErr
	}
	if err == nil && c.result.Failed > 0 {
		err = source.checkAccepted(ctx)
	}
	if c.ended == nil && client.Reason(err) == reasonCorrected { // The download may have seen the end before the watch.
		c.ended = EndedPipeline(ctx, c.api, id)
	}
	defer c.logChecks(err)
	if c.toleratesFailures(err) {
		return nil
	}
	c.explain(ctx, err)
	return err
}

// logChecks prints how well the output was checked. err is the result of the run.
func (c *computation) logChecks(err error) {
	LogStatement(c.ws, c.ended)
	if err != nil || !IsUnchecked(c.ended) {
		return
	}
	c.result.WaitCommand = c.checkedCommand()
	logLater(c.ws, c.result.ID, c.result.WaitCommand)
	if c.req.Recorder != nil {
		c.ws.Warn(c.req.Provenance + " is not written yet: the command that waits for the check writes it")
		c.result.Notes = c.ws.Notes
	}
}

// toleratesFailures reports whether the pipeline has ended with failed chunks that are left to the
// caller; see Batch.MaxFailures.
func (c *computation) toleratesFailures(err error) bool {
	_, ended := errors.AsType[*client.EndedError](err)
	allFailed := ended && c.ended.GetState() == operatorv1.PipelineState_PIPELINE_STATE_FAILED
	return (err == nil || allFailed) && c.result.Failed > 0 && c.result.Failed <= c.batch.MaxFailures
}

// noteEnd records the state that a wait for the pipeline has returned, if that is its end, and returns err.
func (c *computation) noteEnd(p *operatorv1.Pipeline, err error) error {
	if _, stopped := errors.AsType[*client.EndedError](err); stopped || err == nil {
		c.ended = p
		c.result.Failed = p.Failed
		c.result.Reused = p.Reused
		c.result.Checks = ChecksOf(p)
	}
	return err
}

// awaitInput delays the error of a download until the input is complete or ctx ends. Otherwise the
// error would cancel a healthy pipeline, whose input may be a pipe that cannot be read again. It calls
// notify if it has to wait.
func awaitInput(ctx context.Context, inputDone <-chan struct{}, notify func()) {
	select {
	case <-inputDone:
		return
	case <-ctx.Done():
		return
	default:
		notify()
	}
	select {
	case <-inputDone:
	case <-ctx.Done():
	}
}

// explain tells the user which chunks have failed and, after an error, what has become of the pipeline.
func (c *computation) explain(ctx context.Context, err error) {
	ws, id := c.ws, c.result.ID
	if warning := c.ended.GetSegmentWarning(); warning != "" && ws.Quiet { // Otherwise the progress has shown it.
		ws.Warn(warning)
	}
	if c.ended != nil {
		report := failureReport{
			ws:       ws,
			api:      c.api,
			pipeline: c.ended,
			output:   c.output,
			again:    c.req.again(),
			explain:  c.batch.Explain,
		}
		if c.req.Typed.File != "" {
			report.typed = &c.req.Typed
			if c.req.hasTable() {
				report.tasks = c.batch.Count()
			}
			report.attach = c.attachCommand()
			report.inTime = c.req.Timed || c.req.isSweep() && !c.req.IsGiven("fuel")
			report.impliesSegments = c.batch.program && c.req.SegmentFuel == nil
			report.programs = localPrograms(c.batch, c.req)
		}
		report.print(ctx)
		c.result.Notes = ws.Notes
	}
	switch {
	case err == nil || ws.Quiet || client.Reason(err) == reasonRestored:
	case c.ended != nil && client.Reason(err) == reasonCorrected: // The error has the remedy.
	case c.ended.GetState() == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED && c.output != nil:
		elsewhere := *c.output
		elsewhere.To = ""
		ws.Logf("the output is still on the orchestrator; to download it: %s",
			ws.CommandLine("pipeline output %s%s", id, elsewhere.arguments()))
	case c.ended.GetState() == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED && c.req.hasTable() && c.input.Complete():
		ws.Logf("the output is still on the orchestrator; to download it: %s", c.attachCommand())
	case (c.ended == nil || IsUnchecked(c.ended)) && c.input.Complete():
		download := c.attachCommand()
		if download == "" && c.output == nil { // The pipeline's own output is not what the user asked for.
			download = "repeat this command"
			if c.req.RequestID == "" && !c.choice.shared { // The command would not find this pipeline by itself.
				download += " with --request-id " + c.choice.id
			}
		}
		reportStillRunning(ws, id, download)
	}
}

// unlessReason returns err, or nil if the orchestrator gave this reason for it.
func unlessReason(err error, reason string) error {
	if client.Reason(err) == reason {
		return nil
	}
	return err
}

// hasStopped reports whether a download has ended because its pipeline has failed or was cancelled.
func hasStopped(err error) bool {
	_, ended := errors.AsType[*client.EndedError](err)
	return ended || client.Reason(err) == "UNENDED"
}

// warnIfNoWorkerFits warns, before the upload, if the work would have to wait because no connected
// worker has enough memory or accepts the largest chunk.
func warnIfNoWorkerFits(ws *Workspace, status *operatorv1.GetStatusResponse, work *eventv1.JobSpec, b *Batch) {
	largest := b.largest()
	memory, input := uint64(0), uint64(0)
	for _, t := range status.Workers {
		if t.MaxMemoryBytes == 0 {
			return
		}
		if t.Tier >= work.MinTier {
			memory = max(memory, t.MaxMemoryBytes)
			input = max(input, t.MaxInputBytes)
		}
	}
	switch {
	case memory == 0: // No eligible worker is connected; explainWaits reports that shortly.
	case memory < work.MinMemoryBytes:
		ws.Logf("a chunk needs %s of memory, but no connected worker has more than %s: the work will wait for a larger worker",
			FormatBytes(work.MinMemoryBytes), FormatBytes(memory))
	case input < uint64(largest):
		ws.Logf("a chunk is %s, but no connected worker accepts more than %s: the work will wait for a larger worker%s",
			FormatBytes(uint64(largest)), FormatBytes(input), cmp.Or(b.SizeAdvice, " unless you use smaller chunks"))
	}
}
