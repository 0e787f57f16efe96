package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// EngineFlag adds the --engine flag, which selects the WebAssembly runtime.
func EngineFlag(c *cobra.Command, engine *string) {
	c.Flags().StringVar(engine, "engine", sandbox.Engines()[0],
		"WebAssembly runtime: wazero, or wasmtime in a binary built with -tags wasmtime; the default is the fastest in this binary; both give the same results")
}

// ConfinementFlag adds --require-confinement.
func ConfinementFlag(flags *pflag.FlagSet, required *bool) {
	flags.BoolVar(required, "require-confinement", false,
		"refuse to run modules unless their processes are confined with both Landlock and seccomp, which needs Linux")
}

// CheckConfinement starts a sandbox's process, and warns if a part of its confinement is missing.
func CheckConfinement(
	ctx context.Context, log *slog.Logger, start func(context.Context) (sandbox.Confinement, error),
) (sandbox.Confinement, error) {
	c, err := start(ctx)
	if errors.Is(err, sandbox.ErrUnconfined) {
		return c, fmt.Errorf("%w; to run modules without it, omit --require-confinement", err)
	}
	if c.Missing != "" {
		log.Warn("modules run with incomplete confinement; --require-confinement refuses this", "missing", c.Missing)
	}
	return c, err
}
