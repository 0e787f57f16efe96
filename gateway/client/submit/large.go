package submit

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/client/submit/sweep"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// This file has the rules for inputs and outputs above MaxInput, which are never in memory as a whole.

const (
	// maxLargeInput is the size of the largest chunk that any deployment accepts.
	maxLargeInput = min(blocks.MaxBytes-1, math.MaxInt)
	// minSpoolBytes is the size up to which a pipe is copied to a file even without --memory. No default memory is larger.
	minSpoolBytes = 256 << 20
	// A program with more than largeMemory bytes has largeProgramFuel by default, which is as much as a script has.
	largeMemory      = 512 << 20
	largeProgramFuel = 10 * ProgramFuel
)

// contentLimits are the sizes of a job's input and output that a deployment allows, and its fuel.
type contentLimits struct {
	blocks        bool // Without blocks, the other fields are 0.
	input, output uint64
	fuel          uint64
}

func readContentLimits(ctx context.Context, api *Remote) (contentLimits, error) {
	status, err := api.GetStatus(ctx, &operatorv1.GetStatusRequest{})
	if !status.GetBlocks() {
		return contentLimits{}, err
	}
	res, err := api.GetPolicy(ctx, &operatorv1.GetPolicyRequest{})
	p := res.GetPolicy()
	return contentLimits{blocks: true, input: p.GetMaxInputBytes(), output: p.GetMaxOutputBytes(), fuel: p.GetMaxFuel()}, err
}

// raiseDefaultFuel gives a program with a large memory the time to process files of that size, unless a flag has set its
// limit. The usual default would end even a plain checksum of a gigabyte.
func (l contentLimits) raiseDefaultFuel(work *eventv1.JobSpec, memory uint64, f *Request) {
	work.FuelLimit = f.raisedFuel(work.FuelLimit, memory, l.fuel)
}

// raisedFuel returns the fuel limit of a stage with the given one, on a deployment that allows maxFuel.
func (f *Request) raisedFuel(fuel, memory, maxFuel uint64) uint64 {
	if memory > largeMemory && fuel == ProgramFuel && !f.IsGiven("fuel") {
		return max(ProgramFuel, min(largeProgramFuel, maxFuel))
	}
	return fuel
}

// setDefaultOutput lets work without an output limit return as much as its memory can hold.
func (l contentLimits) setDefaultOutput(work *eventv1.JobSpec, memory uint64) {
	limit := min(memory, l.output)
	if work.GetOutput().GetMaxBytes() != 0 || limit <= MaxInput {
		return
	}
	work.Output = cmp.Or(work.Output, new(eventv1.OutputSpec))
	work.Output.MaxBytes = limit
	work.Output.MaxBytesIsDefault = true
}

// withoutDefaultOutputs returns a spec as it was before setDefaultOutput, and as earlier releases make it.
func withoutDefaultOutputs(spec *eventv1.PipelineSpec) *eventv1.PipelineSpec {
	spec = proto.CloneOf(spec)
	for _, stage := range spec.Stages {
		if output := stage.Template.GetOutput(); output.GetMaxBytesIsDefault() {
			output.MaxBytes = 0
			output.MaxBytesIsDefault = false
		}
	}
	return spec
}

// checkInput refuses a large input that some work could never receive. memory is 0 if it is unknown. The remedies end
// the error if the memory is too small, and if the deployment accepts no such input.
func (l contentLimits) checkInput(name string, size uint64, work *eventv1.JobSpec, memory uint64, moreMemory, smaller string) error {
	shared := uint64(0)
	for _, ref := range work.GetShared() {
		shared += ref.Size
	}
	what := name + " has " + FormatBytes(size)
	switch {
	case size <= MaxInput:
		return nil
	case !l.blocks:
		return Usagef("%s, but this orchestrator's release accepts %s: upgrade it, or %s", what, FormatBytes(MaxInput), smaller)
	case size > l.input:
		return Usagef("%s, but the deployment's max_input_bytes is %d: have it raised, or %s", what, l.input, smaller)
	case memory > 0 && size+shared >= memory:
		return Usagef("%s, but a job has %s of memory for its input, data and output: %s, or %s", what, FormatBytes(memory), moreMemory, smaller)
	case work.GetOutput().GetMaxBytes() > l.output:
		return Usagef("--max-output %d exceeds the deployment's max_output_bytes of %d", work.Output.MaxBytes, l.output)
	}
	return nil
}

// checkLargest applies checkInput to the largest chunk of a run.
func (c *computation) checkLargest(work *eventv1.JobSpec, memory uint64) error {
	b := &c.batch
	if b.pipe != nil || b.largest() <= MaxInput {
		return nil
	}
	largest := 0
	for i := range b.Count() {
		if b.Size(i) > b.Size(largest) {
			largest = i
		}
	}
	name, smaller := "a chunk", "make smaller chunks with --split or --chunk-size"
	if b.Names != nil || b.tasks != nil {
		name, smaller = b.origin(largest), "use smaller files"
	}
	moreMemory := "build the module with more"
	if b.program {
		moreMemory = "raise --memory"
	}
	return c.limits.checkInput(name, uint64(b.Size(largest)), work, memory, moreMemory, smaller)
}

// spool returns an input whose content can be read again. It copies a long pipe to a temporary file, which the caller
// closes. It reports false if the pipe has more than limit bytes.
func (in Input) spool(limit uint64) (_ Input, fits bool, _ error) {
	if in.rest == nil {
		return in, true, nil
	}
	store, err := sweep.NewStore("")
	if err != nil {
		return in, false, err
	}
	limit = min(limit, maxLargeInput-MaxInput)
	content, err := store.Add(func(w io.Writer) error {
		_, err := io.Copy(w, io.MultiReader(bytes.NewReader(in.Data), io.LimitReader(in.rest, int64(limit)-in.Size+1)))
		return err
	})
	if err != nil || uint64(content.Size()) > limit {
		return in, false, errors.Join(err, store.Close())
	}
	return Input{Size: content.Size(), spooled: content, closer: store}, true, nil
}

// section gives access to a part of an input that is not a pipe.
func (in Input) section(offset, size int64) io.ReaderAt {
	switch {
	case in.spooled != nil:
		return io.NewSectionReader(in.spooled, offset, size)
	case in.file != "":
		return extent{file: in.file, offset: offset, size: int(size), modTime: in.modTime}
	}
	return bytes.NewReader(in.Data[offset:][:size])
}

// close removes the temporary file of the input, if it has one.
func (in Input) close() {
	if in.closer != nil {
		_ = in.closer.Close() // The file was only read.
	}
}

// A JobInput is the input of a single job. It has either a payload or a reference to stored content.
type JobInput struct {
	Payload []byte
	Ref     *eventv1.BlobRef
}

// PrepareJob reads the named file, or stdin for "-", as the input of a job with the given spec. It uploads a large one,
// unless the job could not receive it. It also gives the spec the default output limit.
func PrepareJob(ctx context.Context, ws *Workspace, api *Remote, name string, spec *eventv1.JobSpec) (JobInput, error) {
	done := ws.Waiting(fmt.Sprintf("the end of the input %q", name))
	in, err := openInput(ws, name)
	done()
	if err != nil {
		return JobInput{}, err
	}
	limits, err := readContentLimits(ctx, api)
	if err != nil {
		return JobInput{}, err
	}
	var module *eventv1.ModuleAdmitted
	if limits.blocks {
		module, err = findModule(ctx, api, spec.Module)
	}
	if err != nil {
		return JobInput{}, err
	}
	limits.setDefaultOutput(spec, cmp.Or(module.GetMemoryBytes(), limits.output))
	if in.Size <= MaxInput && in.file == "" {
		return JobInput{Payload: in.Data}, nil
	}
	if in.Size <= MaxInput {
		payload, err := ws.ReadInput(name, MaxInput) // Some regular files, such as those in /proc, do not know their size.
		return JobInput{Payload: payload}, err
	}
	check := func(size int64) error {
		return limits.checkInput("the input", uint64(size), spec, module.GetMemoryBytes(),
			"admit the program with a higher --memory", "split it with shardy run")
	}
	if err := check(in.Size); err != nil {
		return JobInput{}, err
	}
	limit := min(limits.input, cmp.Or(module.GetMemoryBytes(), limits.input))
	in, fits, err := in.spool(limit)
	defer in.close()
	if err == nil && !fits {
		err = Usagef("the input exceeds %s, which is the job's memory or the deployment's max_input_bytes", FormatBytes(limit))
	}
	if err := cmp.Or(err, check(in.Size)); err != nil {
		return JobInput{}, err
	}
	refs, err := Upload(ctx, api, &Chunks{cut: &cutInput{in: in, bounds: []int64{0, in.Size}}})
	if err != nil {
		return JobInput{}, err
	}
	return JobInput{Ref: refs[0]}, nil
}

// findModule returns the record of a module, or nil if it is not listed for the caller.
func findModule(ctx context.Context, api *Remote, name []byte) (*eventv1.ModuleAdmitted, error) {
	req := &operatorv1.ListModulesRequest{PageSize: 500}
	for {
		res, err := api.ListModules(ctx, req)
		if err != nil {
			return nil, err
		}
		if i := slices.IndexFunc(res.Modules, func(m *eventv1.ModuleAdmitted) bool { return bytes.Equal(m.Name, name) }); i >= 0 {
			return res.Modules[i], nil
		}
		if res.NextPageToken == "" {
			return nil, nil
		}
		req.PageToken = res.NextPageToken
	}
}

// failedChunk returns a chunk that cannot be read.
func failedChunk(err error) client.Chunk {
	return client.Chunk{Read: func() ([]byte, error) { return nil, err }}
}
