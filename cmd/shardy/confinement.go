package main

import (
	"context"
	"log/slog"

	"github.com/shardy-network/orchestrator/cmd/internal/daemon"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// checkServerConfinement checks the confinement of an orchestrator, whose own sandboxes start on first use.
// It can serve without them for a while, so a failure is an error only if confinement is required.
func checkServerConfinement(ctx context.Context, log *slog.Logger, cfg sandbox.Config) error {
	box, err := sandbox.New(cfg)
	if err != nil {
		return err
	}
	defer box.Close()
	if _, err = daemon.CheckConfinement(ctx, log, box.Confinement); err == nil || cfg.RequireConfinement ||
		ctx.Err() != nil {
		return err
	}
	log.Warn("cannot start a process for modules", "error", err)
	return nil
}
