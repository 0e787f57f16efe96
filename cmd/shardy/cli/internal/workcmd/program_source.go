package workcmd

import (
	"bytes"
	"context"
	"errors"
	"os/exec"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/provenance"
	"github.com/shardy-network/orchestrator/gateway/client/toolchain"
)

// ReadModule reads a file that the user has named as a module or a program. It compiles C and C++ source, and removes
// the launcher from a program of "shardy build".
func ReadModule(ctx context.Context, a *core.App, file string) ([]byte, error) {
	content, err := a.ReadInput(file, MaxModule)
	if err != nil || !isSource(file, content) {
		return toolchain.WithoutLauncher(content), err
	}
	if a.OnlyFiles {
		return nil, needsCompiler(file)
	}
	messages := &lineLogger{app: a}
	program, err := toolchain.Toolchain{Out: messages, Err: messages}.CompileFile(ctx, file)
	_, rejected := errors.AsType[*exec.ExitError](err)
	switch {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case rejected:
		return nil, core.Exitf(core.ExitRefused, "%s does not compile: if it needs other files or options, "+
			"build it with `shardy cc`, `shardy c++` or `shardy build`", file)
	case err != nil:
		return nil, core.Exitf(core.ExitRefused, "%s: %w", file, err)
	}
	return program, nil
}

func isSource(file string, content []byte) bool {
	return toolchain.LanguageOf(file) != "" && !bytes.HasPrefix(content, []byte("\x00asm"))
}

// needsCompiler refuses a source file, whose module depends on this machine's compiler and headers.
func needsCompiler(file string) error {
	return core.Usage(provenance.Uncheckedf(
		"a provenance file needs a compiled program: build a .wasm file from %s with `shardy cc` or `shardy c++`", file,
	))
}

// A lineLogger logs each complete line that is written to it.
type lineLogger struct {
	app     *core.App
	partial []byte
}

func (l *lineLogger) Write(text []byte) (int, error) {
	l.partial = append(l.partial, text...)
	for {
		line, rest, complete := bytes.Cut(l.partial, []byte("\n"))
		if !complete {
			return len(text), nil
		}
		l.app.Logf("%s", line)
		l.partial = rest
	}
}
