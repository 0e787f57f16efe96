package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

func confinementFlag(flags *pflag.FlagSet, required *bool) {
	flags.BoolVar(required, "require-confinement", false, "refuse to run modules unless their processes are confined with both Landlock and seccomp, which needs Linux")
}

// checkConfinement starts a sandbox's process, and warns if a part of its confinement is missing.
func checkConfinement(ctx context.Context, log *slog.Logger, start func(context.Context) (sandbox.Confinement, error)) (sandbox.Confinement, error) {
	c, err := start(ctx)
	if errors.Is(err, sandbox.ErrUnconfined) {
		return c, fmt.Errorf("%w; to run modules without it, omit --require-confinement", err)
	}
	if c.Missing != "" {
		log.Warn("modules run with incomplete confinement; --require-confinement refuses this", "missing", c.Missing)
	}
	return c, err
}

// checkServerConfinement does the same for an orchestrator, whose own sandboxes start on first use.
// It can serve without them for a while, so a failure is an error only if confinement is required.
func checkServerConfinement(ctx context.Context, log *slog.Logger, cfg sandbox.Config) error {
	box, err := sandbox.New(cfg)
	if err != nil {
		return err
	}
	defer box.Close()
	if _, err = checkConfinement(ctx, log, box.Confinement); err == nil || cfg.RequireConfinement || ctx.Err() != nil {
		return err
	}
	log.Warn("cannot start a process for modules", "error", err)
	return nil
}
