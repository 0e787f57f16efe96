package submit

import (
	"context"
	"io"
	"path/filepath"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A Batch is a module together with the chunks to run it on. Canary is the input on which the
// orchestrator test-runs the module before admitting it.
type Batch struct {
	Title          string
	File           string // path of the module
	Module, Canary []byte
	program        bool   // whether the module is the user's own WASI program or script
	SharedData     Chunks // data that all chunks share
	// At most one of script and work is set. It then replaces Module, Canary and SharedData.
	script      *script
	work        *eventv1.JobSpec // a template whose module is admitted and whose shared data is stored
	LaterStages []StageWork
	// SizeAdvice, if set, ends the warning that no worker accepts the largest chunk.
	SizeAdvice string
	// Explain, if set, returns the part of the input that has made a chunk fail and the cause, or "" if it
	// cannot tell.
	Explain func(*operatorv1.FailedChunk) string
	// MaxFailures, if not 0, replaces --max-failures. The caller then deals with up to that many failed
	// chunks: they are neither reported nor an error, even if no chunk is left.
	MaxFailures uint32
	Chunks
}

// fileOf returns the name of the file that chunk i was made from, or "" for standard input.
func (b *Batch) fileOf(i int, f *Request) string {
	if b.Names != nil {
		return b.Names[i]
	}
	if b.tasks != nil && f.Split == "files" {
		if values, err := b.tasks.Values(i); err == nil { // Otherwise the chunk cannot be read either.
			return values[0]
		}
	}
	return InputName(f.Input)
}

func readBatch(
	ctx context.Context, ws *Workspace, api *Remote, file string, module []byte, f *Request,
) (b Batch, err error) {
	defer ws.Waiting("the input to be read")()
	b.File = file
	b.Title = f.Name
	if b.Title == "" {
		b.Title = filepath.Base(file)
	}
	if f.isSweep() {
		b.Chunks, err = readSweep(ctx, ws, file, module, f)
		b.Explain = explainOldRuntime
	} else {
		err = f.unescapeArguments()
	}
	if err != nil {
		return b, err
	}
	var chunk int
	if pythonjob.IsScript(file, module) {
		b.script, err = readScript(ws, file, module, f)
	} else {
		b.Module, chunk, err = f.configure(ws, file, module)
	}
	if err != nil {
		return b, err
	}
	b.SharedData, b.program = f.SharedData, b.script != nil || link.IsProgram(b.Module)
	for _, s := range f.Later {
		w, err := s.read(ctx, ws)
		if err != nil {
			return b, err
		}
		b.LaterStages = append(b.LaterStages, w)
	}
	halvings := func(in Input) (uint8, error) {
		if f.DryRun { // It needs no orchestrator.
			return 0, nil
		}
		if f.Replay != nil {
			return min(f.Replay.Recorded.Choices.Halvings, maxHalvings), nil
		}
		n, err := b.textHalvings(ctx, ws, api, f, in)
		if f.Recorder != nil {
			f.Recorder.Choices.Halvings = n
		}
		return n, err
	}
	if b.tasks == nil {
		b.Chunks, err = splitInput(ws, f, halvings)
	}
	if err != nil {
		return b, err
	}
	if chunk > 0 {
		if err := b.checkKernel(chunk); err != nil {
			return b, err
		}
	}
	b.Canary, err = b.readCanary(ws, f)
	b.Canary = f.WithChunkEnv(b.Canary, b.fileOf(0, f), 0)
	b.Canary = b.Canary[:min(len(b.Canary), MaxCanary)]
	return b, err
}

// readCanary returns the file of --canary, or else the first chunk.
func (b *Batch) readCanary(ws *Workspace, f *Request) ([]byte, error) {
	switch {
	case f.Canary != "":
		return ws.ReadInput(f.Canary, MaxCanary)
	case b.pipe != nil:
		return b.pipe.first, nil
	}
	source, err := b.large(0)
	if err != nil {
		return nil, err
	}
	if source != nil {
		return readSection(io.NewSectionReader(source, 0, MaxCanary))
	}
	return b.Chunk(0)
}

// configure returns the module with a program's settings, and gives the flags that are not set the
// defaults for this module. chunk is the size in bytes that a kernel requires, and otherwise 0.
func (f *Request) configure(ws *Workspace, file string, module []byte) (bound []byte, chunk int, err error) {
	if len(f.Packages) > 0 {
		return nil, 0, Usagef("--package applies only to Python scripts, but %s is not one", file)
	}
	if wgsl.Is(module) {
		if chunk, err = applyKernelDefaults(ws, file, module, f); err != nil {
			return nil, 0, err
		}
	}
	if bound, err = BindProgram(ws, file, module, &f.ProgramOptions); err == nil && link.IsProgram(bound) {
		f.applyProgramDefaults(bound)
		if !f.OutputFiles && link.OpensFiles(module) { // A worker does not report the files that it discards.
			ws.Logf("only the standard output of %s is kept: if it writes results to files, add --output-files", file)
		}
	}
	return bound, chunk, err
}

// applyProgramDefaults sets the fuel and minimum memory that a WASI program needs, unless flags set
// them.
func (f *Request) applyProgramDefaults(program []byte) {
	if !f.IsGiven("fuel") {
		f.Fuel = ProgramFuel
	}
	memory, err := link.Memory(program)
	// Every worker has 64 MiB, so less need not be requested. An error is ignored here, because the
	// orchestrator reports it when it validates the module.
	if err == nil && memory > 64<<20 && !f.IsGiven("min-memory") {
		f.Memory = memory
	}
}
