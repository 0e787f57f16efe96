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

// programFuel is what a chunk may use when a program is run and --fuel says nothing: some ten seconds.
const ProgramFuel = 100_000_000_000

// programFlags are what an ordinary program is started with. They become part of the module.
type ProgramFlags struct {
	args, env, data []string
	memory          uint64
	lenient         bool

	embedAll   bool   // small and large files of --data alike become part of the module
	SharedData Chunks // what else belongs to the module once bind has returned: data that its chunks share
}

func (p *ProgramFlags) AddFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringArrayVar(&p.args, "arg", nil, "argument of a program, may be repeated")
	f.StringArrayVar(&p.env, "env", nil, "NAME=VALUE that a program finds in its environment, may be repeated")
	f.StringArrayVar(&p.data, "data", nil, "NAME=FILE: a file that a program can read as /data/NAME, or that fills a kernel's buffer NAME for all chunks; may be repeated")
	f.BoolVar(&p.lenient, "lenient", false, "take a program that could use the network or change files: such calls fail when they are made")
	f.Uint64Var(&p.memory, "memory", 0, "memory of a program, chunk and output included, in MiB (0: 64, or more if it begins with more)")
}

// bind writes the flags into a program. Modules have no use for them.
func BindProgram(a *core.App, file string, module []byte, p *ProgramFlags) ([]byte, error) {
	for _, e := range p.env {
		if name, _, ok := strings.Cut(e, "="); !ok || name == "" {
			return nil, core.Usagef("--env %q: want NAME=VALUE", e)
		}
	}
	if p.memory > link.MaxMemory>>20 {
		return nil, core.Usagef("--memory %d: at most %d MiB", p.memory, link.MaxMemory>>20)
	}
	s := link.Settings{Args: p.args, Env: p.env, Memory: p.memory << 20, Lenient: p.lenient}
	if s.Empty() && len(p.data) == 0 {
		return module, nil
	}
	if !link.IsProgram(module) {
		return nil, core.Usagef("%s is no program: --arg, --env, --data, --memory and --lenient are for commands of WASI", file)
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

// Files of --data beyond leastShared are no part of the program: workers fetch them once, in blobs of partBytes.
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
			return core.Usagef("--data %s: program and files have more than %s together", d, core.FormatBytes(link.MaxProgram))
		case shared > job.MaxSharedBytes:
			return core.Usagef("--data %s: the files have %s together, at most %s are supported",
				d, core.FormatBytes(shared), core.FormatBytes(job.MaxSharedBytes))
		case p.SharedData.Count() > job.MaxShared:
			return core.Usagef("--data %s: more than %d large files", d, job.MaxShared)
		}
		s.Files = append(s.Files, f)
	}
	return nil
}

// dataFile reads a small file. Of a large one it notes where its parts are.
func readDataFile(a *core.App, name, path string, embedAll bool) (f link.File, parts []extent, size uint64, err error) {
	f.Name = name
	in, err := openInput(a, path)
	if err != nil {
		return f, nil, 0, err
	}
	size = uint64(in.Size)
	switch {
	case in.rest != nil:
		return f, nil, 0, core.Usagef("%s is no file, and has more than %s: save it first", path, core.FormatBytes(MaxInput))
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

// given is shared data as a sandbox wants it.
func SharedData(p *Chunks) *sandbox.Shared {
	if p.Count() == 0 {
		return nil
	}
	shared := &sandbox.Shared{Name: [32]byte{1}} // a sandbox here gets no other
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

// sayWhatProgramSaid runs a chunk that a program failed on here once more, because what it wrote to standard error does not
// travel: the run is the same on every machine. It reports whether there was something to say.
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

// maxErrorLines is how much of a program's standard error is shown: its beginning and its end.
const maxErrorLines = 40

func PrintStderr(a *core.App, text string) {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	for i, l := range lines {
		switch {
		case l == "" && len(lines) == 1:
		case len(lines) <= maxErrorLines, i < maxErrorLines/2, i >= len(lines)-maxErrorLines/2:
			a.Logf("  | %s", strings.ReplaceAll(strings.TrimRight(l, "\r"), "\t", "    "))
		case i == maxErrorLines/2:
			a.Logf("  | [%d lines]", len(lines)-maxErrorLines)
		}
	}
}
