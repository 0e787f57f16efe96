package submit

import (
	"bytes"
	"context"
	"errors"
	"os/exec"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/client/provenance"
	"github.com/shardy-network/orchestrator/gateway/client/toolchain"
)

// ReadModule reads a file that the user has named as a module or a program. It compiles C, C++ and Fortran source, and
// removes the launcher from a program of "shardy build".
func ReadModule(ctx context.Context, ws *Workspace, file string) ([]byte, error) {
	content, err := ws.ReadInput(file, MaxModule)
	if err != nil || !isSource(file, content) {
		return toolchain.WithoutLauncher(content), err
	}
	if ws.OnlyFiles {
		return nil, needsCompiler(file)
	}
	messages := &lineLogger{ws: ws}
	program, err := toolchain.Toolchain{Out: messages, Err: messages}.CompileFile(ctx, file)
	_, rejected := errors.AsType[*exec.ExitError](err)
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case rejected:
		return nil, Refusedf("%s does not compile: if it needs other files or options, "+
			"build it with `shardy cc`, `shardy c++`, `shardy fortran` or `shardy build`", file)
	case err != nil:
		return nil, Refusedf("%s: %w", file, err)
	}
	return program, nil
}

func isSource(file string, content []byte) bool {
	return toolchain.LanguageOf(file) != "" && !bytes.HasPrefix(content, []byte("\x00asm"))
}

// needsCompiler refuses a source file, whose module depends on this machine's compiler and headers.
func needsCompiler(file string) error {
	return usage(provenance.Uncheckedf(
		"a provenance file needs a compiled program: build a .wasm file from %s with `shardy cc`, `shardy c++` or `shardy fortran`", file,
	))
}

// A lineLogger logs each complete line that is written to it.
type lineLogger struct {
	ws      *Workspace
	partial []byte
}

func (l *lineLogger) Write(text []byte) (int, error) {
	l.partial = append(l.partial, text...)
	for {
		line, rest, complete := bytes.Cut(l.partial, []byte("\n"))
		if !complete {
			return len(text), nil
		}
		l.ws.Logf("%s", line)
		l.partial = rest
	}
}

// MaxModule is the maximum size of a module, and MaxCanary that of the input on which the
// orchestrator test-runs a module before admitting it. Both are in bytes.
const (
	MaxModule = link.MaxRuntime
	MaxCanary = 64 << 10
)
