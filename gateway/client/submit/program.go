package submit

import (
	"context"
	"iter"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// ProgramFuel is the default fuel limit per chunk for WASI programs. It corresponds to roughly ten
// seconds of computation.
const ProgramFuel = 100_000_000_000

// ProgramOptions configure a WASI program or a script. Their values become part of the module.
type ProgramOptions struct {
	Args       []string
	Env        []string // NAME=VALUE
	Data       []string // NAME=PATH, for a file or a directory that all chunks can read
	MemoryMiB  uint64   // 0 selects the default
	OKStatuses []uint   // the exit statuses that count as success besides 0

	ChunkEnv    bool // the program receives the name of its input file and the number of its chunk
	OutputFiles bool // the result has the files that the program writes
	KeepStderr  bool // the result has the standard error
	Lenient     bool // an orchestrator of an earlier release admits unsupported calls
	// Resumable is link.Settings.Resumable. A run does not use it, because it may need both modules.
	Resumable bool

	// IncludesHidden, if set, reports whether a directory in Data includes the names that begin with a dot.
	IncludesHidden func() bool
	EmbedAll       bool // embed all of Data in the module, even large files

	// SharedData holds the parts of the large files in Data, which all chunks share. It is complete
	// when BindProgram returns.
	SharedData Chunks
	// smallShared locates the small files in SharedData, which belong to large directories, by their names.
	smallShared map[string]extent
	// inChunks says that a sweep has moved Args and Env into the header of each chunk.
	inChunks bool
}

func (p *ProgramOptions) includesHidden() bool { return p.IncludesHidden != nil && p.IncludesHidden() }

// Arguments returns the command-line arguments that give the flags their present values.
func (p *ProgramOptions) Arguments() (words []string) {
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
	add("--arg", p.Args...)
	add("--env", p.Env...)
	add("--data", p.Data...)
	for _, status := range p.OKStatuses {
		add("--ok-status", strconv.Itoa(int(status)))
	}
	addIf(p.MemoryMiB > 0, "--memory", strconv.FormatUint(p.MemoryMiB, 10))
	addIf(len(p.Data) > 0 && p.includesHidden(), "--hidden")
	addIf(p.ChunkEnv || p.inChunks, "--chunk-env")
	addIf(p.KeepStderr, "--keep-stderr")
	addIf(p.OutputFiles, "--output-files")
	addIf(p.Lenient, "--lenient")
	return words
}

// settings returns the settings that the flags describe, without the files and Lenient.
func (p *ProgramOptions) settings() (link.Settings, error) {
	s := link.Settings{
		Args:        p.Args,
		Env:         p.Env,
		Memory:      p.MemoryMiB << 20,
		ChunkEnv:    p.ChunkEnv || p.inChunks,
		OutputFiles: p.OutputFiles,
		KeepStderr:  p.KeepStderr,
		Resumable:   p.Resumable,
	}
	for _, e := range p.Env {
		name, _, ok := strings.Cut(e, "=")
		if !ok || name == "" {
			return s, Usagef("--env %q: want NAME=VALUE", e)
		}
		if p.ChunkEnv && (name == "SHARDY_FILE" || name == "SHARDY_CHUNK") {
			return s, Usagef("--env and --chunk-env both set %s: omit one of them", name)
		}
	}
	if p.MemoryMiB > link.MaxMemory>>20 {
		return s, Usagef("--memory %d exceeds the maximum of %d MiB", p.MemoryMiB, link.MaxMemory>>20)
	}
	for _, status := range p.OKStatuses {
		if status > math.MaxUint8 {
			return s, Usagef("--ok-status %d: want 0 to 255", status)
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
func BindProgram(ws *Workspace, file string, module []byte, p *ProgramOptions) ([]byte, error) {
	if err := refuseUncompiled(file, module); err != nil {
		return nil, err
	}
	s, err := p.settings()
	if err != nil {
		return nil, err
	}
	if !link.IsProgram(module) {
		if s.Resumable {
			return nil, Usagef("%s is not a WASI program, so it cannot be made resumable", file)
		}
		if s.Empty() && len(p.Data) == 0 {
			return module, nil
		}
		return nil, Usagef("%s is not a WASI program: --arg, --env, --data, --memory, --ok-status, --chunk-env, --keep-stderr and --output-files apply only to WASI programs", file)
	}
	s.Lenient = p.Lenient
	if len(p.Data) > 0 {
		s.Files, err = readDataFiles(ws, p, len(module))
		if err != nil {
			return nil, err
		}
	}
	for _, d := range p.Data {
		name, _, _ := strings.Cut(d, "=")
		if top, _, _ := strings.Cut(name, "/"); link.IsReserved(top) && link.WorkingDirectory(module) == "/" {
			ws.AddNotes("the name " + top + " is reserved in the working directory, so use the path /data/" + name)
		}
	}
	bound, err := link.Bind(module, s)
	if err != nil {
		return nil, Usagef("%s: %w", file, err)
	}
	return bound, nil
}

// WithChunkEnv returns a chunk as a program with these flags expects it. With --chunk-env, it begins
// with the name of the file that it was made from and with its number.
func (p *ProgramOptions) WithChunkEnv(chunk []byte, file string, number int) []byte {
	if !p.ChunkEnv {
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
	return Refusedf(
		"%s was admitted by an earlier release, which ignores %s: upgrade the orchestrator", file, flag,
	)
}

// SharedData converts the parts of the shared data to the form that a local sandbox takes. It
// returns nil if there are none.
func SharedData(p *Chunks) *sandbox.Shared {
	if p.Count() == 0 {
		return nil
	}
	// Any name will do, because a local sandbox receives only this shared data.
	shared := &sandbox.Shared{Name: [32]byte{1}, Size: p.totalSize()}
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

// LogStderr prints the captured stderr of a program, and the end of its standard output if the text has it.
func LogStderr(ws *Workspace, text string) {
	stderr, stdout := link.SplitErrors(text)
	printQuoted(ws, stderr)
	if stdout != "" {
		ws.Logf("  standard output ends with:")
		printQuoted(ws, stdout)
	}
}

// printQuoted prints at most [maxErrorLines] of a program's text.
func printQuoted(ws *Workspace, text string) {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	for i, l := range lines {
		switch {
		case l == "" && len(lines) == 1:
		case len(lines) <= maxErrorLines, i < maxErrorLines/2, i >= len(lines)-maxErrorLines/2:
			ws.Logf("  | %s", strings.ReplaceAll(strings.TrimRight(l, "\r"), "\t", "    "))
		case i == maxErrorLines/2:
			ws.Logf("  | [%d lines omitted]", len(lines)-maxErrorLines)
		}
	}
}
