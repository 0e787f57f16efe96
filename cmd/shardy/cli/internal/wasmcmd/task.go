package wasmcmd

import (
	"bytes"
	"context"
	"crypto/sha256"
	"os"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A localTask is a task together with its module.
type localTask struct {
	sandbox.Task
	original  []byte // the user's file with its settings, or nil if the module comes from a job
	rewritten []byte
	originals map[uint32]uint32 // see link.Form
	memory    uint64            // a bound on the module's memory, in bytes
}

// readTask returns the task that the flags describe.
func (r *sandboxFlags) readTask(ctx context.Context, a *core.App) (*localTask, error) {
	if r.maxOutput > maxOutput {
		return nil, core.Usagef("--max-output %d exceeds the maximum of %d", r.maxOutput, maxOutput)
	}
	if info, err := os.Stat(r.input); r.input != "-" && err == nil && info.IsDir() {
		return nil, core.Usagef(
			"--input %s is a directory: name one file in it, or process all of them with `shardy run --split files`", r.input,
		)
	}
	t := &localTask{Task: sandbox.Task{FuelLimit: r.fuel, MaxOutput: r.maxOutput, Interpreter: r.interpreter}}
	if r.job != "" {
		return t, r.completeFromJob(ctx, a, t)
	}
	if err := r.readModule(ctx, a, t); err != nil {
		return nil, err
	}
	if !r.changed("max-output") {
		t.MaxOutput = max(t.MaxOutput, t.memory)
	}
	input, err := a.Workspace().ReadInput(r.input, maxInput)
	t.Input = r.WithChunkEnv(input, submit.InputName(r.input), 0)
	return t, err
}

// readModule gives a task the module and the shared data of r.file.
func (r *sandboxFlags) readModule(ctx context.Context, a *core.App, t *localTask) error {
	original, form, l, err := prepareModule(ctx, a, r.file, &r.ProgramOptions)
	if err != nil {
		return err
	}
	t.original = original
	t.rewritten = form.Metered
	t.originals = form.Originals
	t.memory = l.MemoryBytes
	t.Module = sha256.Sum256(form.Metered)
	t.Shared = submit.SharedData(&r.SharedData)
	return nil
}

// completeFromJob gives a task the input of the dead letter r.job, and all else that the user has not specified.
func (r *sandboxFlags) completeFromJob(ctx context.Context, a *core.App, t *localTask) error {
	api, err := a.Dial()
	if err != nil {
		return err
	}
	id, err := api.ResolveJob(ctx, r.job)
	if err != nil {
		return err
	}
	res, err := api.GetJob(ctx, &operatorv1.GetJobRequest{Id: id})
	if err != nil {
		return err
	}
	spec := res.Job.GetSpec()
	if !r.changed("fuel") {
		t.FuelLimit = spec.GetFuelLimit()
	}
	if !r.changed("max-output") {
		t.MaxOutput = spec.GetOutput().GetMaxBytes()
	}
	t.Input, err = download(ctx, api, id, nil)
	if err != nil {
		return err
	}
	if r.file != "" {
		r.Resumable = spec.GetMaxStateBytes() > 0 || spec.GetSegment() != nil
		if err := r.readModule(ctx, a, t); err != nil {
			return err
		}
		if !bytes.Equal(t.Module[:], spec.GetModule()) {
			a.Logf("the job ran with another program, other settings or another release; to run its own module: %s",
				a.Workspace().CommandLine("wasm run --job %s", id))
		}
		return nil
	}
	shared := &submit.Chunks{Load: func(i int) ([]byte, error) { return download(ctx, api, id, spec.Shared[i].Sha256) }}
	for _, blob := range spec.GetShared() {
		shared.Sizes = append(shared.Sizes, int(blob.Size))
	}
	t.Shared = submit.SharedData(shared)
	t.memory = link.MaxMemory
	t.rewritten, err = download(ctx, api, id, spec.GetModule())
	t.Module = sha256.Sum256(t.rewritten)
	return err
}

// download returns the module or the shared blob of a dead letter that has a hash, or its input if the hash is nil.
func download(ctx context.Context, api *core.Client, job string, hash []byte) ([]byte, error) {
	var content bytes.Buffer
	err := workcmd.DownloadPayload(ctx, api, &operatorv1.DownloadPayloadRequest{Id: job, Sha256: hash}, &content)
	if err != nil || hash == nil {
		return content.Bytes(), err
	}
	if sum := sha256.Sum256(content.Bytes()); !bytes.Equal(sum[:], hash) { // An earlier release sends the input.
		return nil, core.Exitf(core.ExitRefused,
			"the orchestrator does not supply the job's module: upgrade it, or name the program's file and settings")
	}
	return content.Bytes(), nil
}
