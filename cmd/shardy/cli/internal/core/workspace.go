package core

import (
	"encoding/json"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// Workspace returns the files and notes of this invocation. It must not be called before the global flags are parsed.
func (a *App) Workspace() *submit.Workspace {
	a.workspaceOnce.Do(func() {
		a.workspace = &submit.Workspace{
			In:              a.In,
			Out:             a.Out,
			InIsTerminal:    IsTerminal(a.In),
			OutIsTerminal:   IsTerminal(a.Out),
			Console:         console{a},
			Quiet:           a.JSON,
			GlobalArguments: a.globalArguments(),
			CacheDir:        func(name string) string { return cmdline.CacheDir("", name) },
		}
	})
	return a.workspace
}

// globalArguments returns the --context and --address of this invocation.
func (a *App) globalArguments() (words []string) {
	if a.Flags.Context != "" {
		words = append(words, "--context", a.Flags.Context)
	}
	if a.Flags.Address != "" {
		words = append(words, "--address", safetext.RedactPasswords(a.Flags.Address))
	}
	return words
}

// console implements [submit.Console].
type console struct{ *App }

// Warn prints a warning to stderr, as an object with --json.
func (c console) Warn(text string) {
	c.Logf("warning: %s", text)
	if c.JSON {
		line, _ := json.Marshal(map[string]string{"warning": text}) // Strings can always be encoded.
		c.LogLine(string(line))
	}
}

func (c console) OpenTerminal() submit.Terminal { return &terminalWriter{app: c.App} }
