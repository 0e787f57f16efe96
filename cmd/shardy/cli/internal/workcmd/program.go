package workcmd

import (
	"context"
	"iter"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// ProgramFuel is the default fuel limit per chunk for WASI programs. It corresponds to roughly ten
// seconds of computation.
const ProgramFuel = 100_000_000_000

// ProgramFlags are the flags that configure a WASI program. Their values become part of the module.
type ProgramFlags struct {
	args, env, data                []string
	memory                         uint64
	okStatuses                     []uint
	chunkEnv, outputFiles, lenient bool
	keepStderr                     bool
	// Resumable is link.Settings.Resumable. "shardy run" does not use it, because it may need both modules.
	Resumable bool
	// inChunks says that a sweep has moved args and env into the header of each chunk.
	inChunks bool

	// hidden reports whether a --data directory includes names that begin with a dot.
	hidden   func() bool
	embedAll bool // embed all --data files in the module, even large ones
	// SharedData holds the parts of the large --data files, which all chunks share. It is complete
	// when BindProgram returns.
	SharedData Chunks
	// smallShared locates the small files in SharedData, which belong to large directories, by their names.
	smallShared map[string]extent
}

// AddFlags adds the flags to c. The caller adds --hidden, which may apply to its input too.
func (p *ProgramFlags) AddFlags(c *cobra.Command) {
	p.AddStartFlags(c)
	f := c.Flags()
	f.UintSliceVar(&p.okStatuses, "ok-status", nil,
		"exit statuses of a WASI program that count as success besides 0, for example 1 for a program like grep")
	f.BoolVar(&p.chunkEnv, "chunk-env", false,
		"give a WASI program the name of its input file in SHARDY_FILE and its chunk's number in SHARDY_CHUNK")
	f.BoolVar(&p.outputFiles, "output-files", false,
		"make the files that a WASI program writes in its working directory or below /out its result")
	f.BoolVar(&p.keepStderr, "keep-stderr", false,
		"make standard error part of the result: a column in a sweep, and otherwise a file beside standard output")
	p.AddLenientFlag(c)
	cmdline.GroupFlags(c, "Program", "ok-status", "chunk-env", "output-files", "keep-stderr", "lenient")
}

// AddStartFlags adds only the flags that concern neither the chunk nor the result.
func (p *ProgramFlags) AddStartFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringArrayVar(&p.args, "arg", nil, "command-line argument for a WASI program (repeatable)")
	f.StringArrayVar(&p.env, "env", nil, "environment variable for a WASI program, as NAME=VALUE (repeatable)")
	f.StringArrayVar(&p.data, "data", nil,
		"file or directory for all chunks, as NAME=PATH: a program reads it at NAME or /data/NAME, "+
			"a script at /data/NAME, and a kernel reads a file in its buffer NAME (repeatable)")
	p.hidden = func() bool {
		hidden, err := f.GetBool("hidden")
		return hidden && err == nil
	}
	f.Uint64Var(&p.memory, "memory", 0,
		"memory of a WASI program, including its chunk, files and output, in MiB (default: 64, or its initial memory and files plus 32 if that is more)")
	cmdline.GroupFlags(c, "Program", "arg", "env", "data", "memory")
}

// AddHiddenFlag adds --hidden to a command whose input cannot be a directory.
func AddHiddenFlag(c *cobra.Command) {
	c.Flags().Bool("hidden", false, "in a --data directory, include files and directories whose names begin with a dot")
	cmdline.GroupFlags(c, "Program", "hidden")
}

// AddLenientFlag adds only the obsolete flag --lenient to c. It still reaches the module, because
// orchestrators of earlier releases need it.
func (p *ProgramFlags) AddLenientFlag(c *cobra.Command) {
	c.Flags().BoolVar(&p.lenient, "lenient", false,
		"only for orchestrators of earlier releases: admit a program that contains unsupported calls, as is now the default")
}

// Arguments returns the command-line arguments that give the flags their present values.
func (p *ProgramFlags) Arguments() (words []string) {
	add := func(flag string, values ...string) {
		for _, v := range values {
			words = append(words, flag, v)
		}
	}
	addIf := func(set bool, more ...string) {
		if set {
			words = append(words, more...)
		}
	}
	add("--arg", p.args...)
	add("--env", p.env...)
	add("--data", p.data...)
	for _, status := range p.okStatuses {
		add("--ok-status", strconv.Itoa(int(status)))
	}
	addIf(p.memory > 0, "--memory", strconv.FormatUint(p.memory, 10))
	addIf(len(p.data) > 0 && p.hidden(), "--hidden")
	addIf(p.chunkEnv || p.inChunks, "--chunk-env")
	addIf(p.keepStderr, "--keep-stderr")
	addIf(p.outputFiles, "--output-files")
	addIf(p.lenient, "--lenient")
	return words
}

// settings returns the settings that the flags describe, without the files and Lenient.
func (p *ProgramFlags) settings() (link.Settings, error) {
	s := link.Settings{
		Args:        p.args,
		Env:         p.env,
		Memory:      p.memory << 20,
		ChunkEnv:    p.chunkEnv || p.inChunks,
		OutputFiles: p.outputFiles,
		KeepStderr:  p.keepStderr,
		Resumable:   p.Resumable,
	}
	for _, e := range p.env {
		name, _, ok := strings.Cut(e, "=")
		if !ok || name == "" {
			return s, core.Usagef("--env %q: want NAME=VALUE", e)
		}
		if p.chunkEnv && (name == "SHARDY_FILE" || name == "SHARDY_CHUNK") {
			return s, core.Usagef("--env and --chunk-env both set %s: omit one of them", name)
		}
	}
	if p.memory > link.MaxMemory>>20 {
		return s, core.Usagef("--memory %d exceeds the maximum of %d MiB", p.memory, link.MaxMemory>>20)
	}
	for _, status := range p.okStatuses {
		if status > math.MaxUint8 {
			return s, core.Usagef("--ok-status %d: want 0 to 255", status)
		}
		if status != 0 {
			s.OKStatuses = append(s.OKStatuses, uint8(status))
		}
	}
	slices.Sort(s.OKStatuses) // the same set must give the same module
	s.OKStatuses = slices.Compact(s.OKStatuses)
	return s, nil
}

// BindProgram embeds the values of the flags in a WASI program and returns the result. It returns
// module unchanged if no flag is set, and an error if one is set but module is not a program. It
// also refuses a file that has yet to be compiled to WebAssembly.
func BindProgram(a *core.App, file string, module []byte, p *ProgramFlags) ([]byte, error) {
	if err := refuseUncompiled(file, module); err != nil {
		return nil, err
	}
	s, err := p.settings()
	if err != nil {
		return nil, err
	}
	if !link.IsProgram(module) {
		if s.Resumable {
			return nil, core.Usagef("%s is not a WASI program, so it cannot be made resumable", file)
		}
		if s.Empty() && len(p.data) == 0 {
			return module, nil
		}
		return nil, core.Usagef("%s is not a WASI program: --arg, --env, --data, --memory, --ok-status, --chunk-env, --keep-stderr and --output-files apply only to WASI programs", file)
	}
	s.Lenient = p.lenient
	if len(p.data) > 0 {
		s.Files, err = readDataFiles(a, p, len(module))
		if err != nil {
			return nil, err
		}
	}
	for _, d := range p.data {
		name, _, _ := strings.Cut(d, "=")
		if top, _, _ := strings.Cut(name, "/"); link.IsReserved(top) && link.WorkingDirectory(module) == "/" {
			a.AddNotes("the name " + top + " is reserved in the working directory, so use the path /data/" + name)
		}
	}
	bound, err := link.Bind(module, s)
	if err != nil {
		return nil, core.Usagef("%s: %w", file, err)
	}
	return bound, nil
}

// WithChunkEnv returns a chunk as a program with these flags expects it. With --chunk-env, it begins
// with the name of the file that it was made from and with its number.
func (p *ProgramFlags) WithChunkEnv(chunk []byte, file string, number int) []byte {
	if !p.chunkEnv {
		return chunk
	}
	header := link.ChunkEnv([]string{"SHARDY_FILE=" + file, "SHARDY_CHUNK=" + strconv.Itoa(number)})
	if p.inChunks { // The chunk continues the header, and ends it.
		header = header[:len(header)-1]
	}
	return append(header, chunk...)
}

// InputName returns the value of SHARDY_FILE for an input that is one file: its name without the
// directory, or "" for standard input.
func InputName(path string) string {
	if path == "" || path == "-" {
		return ""
	}
	return filepath.Base(path)
}

// CheckRewriter returns an error if a module, as [BindProgram] returned it, has a setting that was
// ignored when it was admitted under the given wasm.RewriterVersion.
func CheckRewriter(file string, module []byte, rewriter uint32) error {
	if rewriter >= wasm.RewriterVersion || !link.IsProgram(module) {
		return nil
	}
	_, s, err := link.Unbind(module)
	if err != nil {
		return err
	}
	_, flag := s.IgnoredBy(rewriter)
	if flag == "" {
		return nil
	}
	return core.Exitf(core.ExitRefused,
		"%s was admitted by an earlier release, which ignores %s: upgrade the orchestrator", file, flag)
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

// maxErrorLines is the maximum number of lines of a program's stderr to show. If there are more,
// the lines in the middle are omitted.
const maxErrorLines = 40

// PrintStderr prints the captured stderr of a program, and the end of its standard output if the text has it.
func PrintStderr(a *core.App, text string) {
	stderr, stdout := link.SplitErrors(text)
	printQuoted(a, stderr)
	if stdout != "" {
		a.Logf("  standard output ends with:")
		printQuoted(a, stdout)
	}
}

// printQuoted prints at most [maxErrorLines] of a program's text.
func printQuoted(a *core.App, text string) {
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
