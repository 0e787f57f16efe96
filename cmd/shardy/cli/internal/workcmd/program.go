package workcmd

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"math"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/admission/link"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ProgramFuel is the default fuel limit per chunk for WASI programs. It corresponds to roughly ten
// seconds of computation.
const ProgramFuel = 100_000_000_000

// ProgramFlags are the flags that configure a WASI program. Their values become part of the module.
type ProgramFlags struct {
	args, env, data []string
	memory          uint64
	lenient         bool

	embedAll bool // embed all --data files in the module, even large ones
	// SharedData holds the parts of the large --data files, which all chunks share. It is complete
	// when BindProgram returns.
	SharedData Chunks
}

// AddFlags adds the flags to c.
func (p *ProgramFlags) AddFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringArrayVar(&p.args, "arg", nil, "command-line argument for a WASI program (repeatable)")
	f.StringArrayVar(&p.env, "env", nil, "environment variable for a WASI program, as NAME=VALUE (repeatable)")
	f.StringArrayVar(&p.data, "data", nil, "file for all chunks, as NAME=FILE: a program reads it at /data/NAME, and a kernel in its buffer NAME (repeatable)")
	f.BoolVar(&p.lenient, "lenient", false, "accept a program that contains network or file-modifying calls; such calls fail at run time")
	f.Uint64Var(&p.memory, "memory", 0, "memory of a WASI program, including its chunk and output, in MiB (default: 64, or its initial memory and files plus 32 if that is more)")
}

// BindProgram embeds the values of the flags in a WASI program and returns the result. It returns
// module unchanged if no flag is set, and an error if one is set but module is not a program.
func BindProgram(a *core.App, file string, module []byte, p *ProgramFlags) ([]byte, error) {
	for _, e := range p.env {
		if name, _, ok := strings.Cut(e, "="); !ok || name == "" {
			return nil, core.Usagef("--env %q: want NAME=VALUE", e)
		}
	}
	if p.memory > link.MaxMemory>>20 {
		return nil, core.Usagef("--memory %d exceeds the maximum of %d MiB", p.memory, link.MaxMemory>>20)
	}
	s := link.Settings{Args: p.args, Env: p.env, Memory: p.memory << 20, Lenient: p.lenient}
	if s.Empty() && len(p.data) == 0 {
		return module, nil
	}
	if !link.IsProgram(module) {
		return nil, core.Usagef("%s is not a WASI program: --arg, --env, --data, --memory and --lenient apply only to WASI programs", file)
	}
	if err := readDataFiles(a, p, &s, len(module)); err != nil {
		return nil, err
	}
	bound, err := link.Bind(module, s)
	if err != nil {
		return nil, core.Usagef("%s: %w", file, err)
	}
	return bound, nil
}

// A --data file larger than maxEmbeddedFile is not embedded in the program. It is uploaded as blobs
// of up to PartBytes, which each worker fetches once.
const (
	maxEmbeddedFile = 1 << 20
	PartBytes       = 16 << 20
)

func readDataFiles(a *core.App, p *ProgramFlags, s *link.Settings, program int) error {
	embedded, shared := uint64(program), uint64(0)
	for _, d := range p.data {
		name, path, _ := strings.Cut(d, "=")
		if name == "" || path == "" || path == "-" {
			return core.Usagef("--data %q: want NAME=FILE", d)
		}
		f, parts, size, err := readDataFile(a, name, path, p.embedAll)
		if err != nil {
			return fmt.Errorf("--data %s: %w", d, err)
		}
		if f.Shared > 0 {
			shared += size
			p.SharedData.extents = append(p.SharedData.extents, parts...)
		} else {
			embedded += size
		}
		switch {
		case embedded > link.MaxProgram:
			return core.Usagef("--data %s: the program and its embedded files exceed %s in total", d, core.FormatBytes(link.MaxProgram))
		case shared > job.MaxSharedBytes:
			return core.Usagef("--data %s: the large files total %s, but at most %s is supported",
				d, core.FormatBytes(shared), core.FormatBytes(job.MaxSharedBytes))
		case p.SharedData.Count() > job.MaxShared:
			return core.Usagef("--data %s: the large files have more than %d parts", d, job.MaxShared)
		}
		s.Files = append(s.Files, f)
	}
	return nil
}

// readDataFile reads a --data file that is to be embedded. For a large file that is to be shared,
// it returns the extents of its parts instead.
func readDataFile(a *core.App, name, path string, embedAll bool) (f link.File, parts []extent, size uint64, err error) {
	f.Name = name
	in, err := openInput(a, path)
	if err != nil {
		return f, nil, 0, err
	}
	size = uint64(in.Size)
	switch {
	case in.rest != nil:
		return f, nil, 0, core.Usagef("%s is not a regular file and exceeds %s: save it to a file first", path, core.FormatBytes(MaxInput))
	case in.file == "":
		f.Data = in.Data
	case size <= maxEmbeddedFile || embedAll:
		f.Data, err = a.ReadInput(path, link.MaxProgram)
	default:
		f.Shared = uint32(min(size, math.MaxUint32))
		for at := int64(0); at < in.Size && len(parts) <= job.MaxShared; at += PartBytes {
			parts = append(parts, extent{in.file, at, int(min(in.Size-at, PartBytes)), in.modTime})
		}
	}
	return f, parts, size, err
}

// SharedData converts the parts of the shared data to the form that a local sandbox takes. It
// returns nil if there are none.
func SharedData(p *Chunks) *sandbox.Shared {
	if p.Count() == 0 {
		return nil
	}
	// Any name will do, because a local sandbox receives only this shared data.
	shared := &sandbox.Shared{Name: [32]byte{1}}
	for i := range p.Count() {
		shared.Size += uint64(p.Size(i))
	}
	shared.Load = func(context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			for _, read := range p.all() {
				if part, err := read(); !yield(part, err) || err != nil {
					return
				}
			}
		}
	}
	return shared
}

// reportProgramStderr reruns a chunk that trapped in a local sandbox and prints the program's
// stderr, which workers do not return. Execution is deterministic, so the local run fails in the
// same way. It reports whether it printed anything.
func reportProgramStderr(ctx context.Context, a *core.App, api *core.Client, b Batch, d *operatorv1.DeadLetter, dead *operatorv1.Job) bool {
	if dead.GetDeadLetter().GetStatus() != eventv1.ResultStatus_RESULT_STATUS_TRAP || !link.IsProgram(b.Module) {
		return false
	}
	var chunk bytes.Buffer
	if err := downloadPayload(ctx, a, api, &operatorv1.DownloadPayloadRequest{Id: d.Id}, &chunk); err != nil {
		return false
	}
	prepared, err := link.Prepare(b.Module, false)
	if err != nil {
		return false
	}
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		return false
	}
	defer box.Close()
	name := wasm.Name(prepared.Metered)
	if err := box.Load(ctx, name, prepared.Metered); err != nil {
		return false
	}
	res, err := box.Run(ctx, sandbox.Task{Module: name, Shared: SharedData(&b.SharedData), Input: chunk.Bytes(), FuelLimit: dead.GetSpec().GetFuelLimit()})
	if err != nil || res.Status != sandbox.Trap {
		return false
	}
	chunkLabel := "chunk " + b.chunkName(d.Chunk)
	a.Logf("the program failed on %s: %s", chunkLabel, res.Detail)
	PrintStderr(a, res.Errors)
	return true
}

// maxErrorLines is the maximum number of lines of a program's stderr to show. If there are more,
// the lines in the middle are omitted.
const maxErrorLines = 40

// PrintStderr prints the captured stderr of a program, quoted and limited to [maxErrorLines].
func PrintStderr(a *core.App, text string) {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	for i, l := range lines {
		switch {
		case l == "" && len(lines) == 1:
		case len(lines) <= maxErrorLines, i < maxErrorLines/2, i >= len(lines)-maxErrorLines/2:
			a.Logf("  | %s", strings.ReplaceAll(strings.TrimRight(l, "\r"), "\t", "    "))
		case i == maxErrorLines/2:
			a.Logf("  | [%d lines omitted]", len(lines)-maxErrorLines)
		}
	}
}
