package logcmd

import (
	"context"
	"fmt"
	"io"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events"
)

// describeMove says why the log whose last move is m is not the deployment's current log.
func describeMove(m storage.Move) string {
	if m.State == storage.Arriving {
		return fmt.Sprintf("this log is an unfinished copy of %q", m.Other)
	}
	return fmt.Sprintf("the deployment has moved from this log to %q", m.Other)
}

// warnIfMoved prints a warning if the log is not the deployment's current log. It ignores errors,
// because the command itself reports a log that is damaged or unavailable, and an auditor may lack
// access to system streams.
func warnIfMoved(ctx context.Context, w io.Writer, log events.Log) {
	if m, err := storage.LastMove(ctx, log); err == nil && !m.Usable() {
		fmt.Fprintln(w, core.OneLine("warning: "+describeMove(m)+", which may have later events"))
	}
}

// WarnIfMoved prints a warning if the log that the flags select is not the deployment's current log.
// The flags must have been added to a command.
func (l *Flags) WarnIfMoved(ctx context.Context, log events.Log) {
	warnIfMoved(ctx, l.command.ErrOrStderr(), log)
}

// refuseOldBackup returns an error unless the log is the deployment's current log.
func refuseOldBackup(ctx context.Context, log events.Log) error {
	m, err := storage.LastMove(ctx, log)
	if err != nil || m.Usable() {
		return err
	}
	return core.Exitf(core.ExitRefused, "%s. Back up that log instead, or give --old-log to copy this one anyway", describeMove(m))
}
