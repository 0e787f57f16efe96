package daemon

import (
	"cmp"
	"context"
	"os"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/shardy-network/orchestrator/cmd/internal/hangup"
)

// HandleHangup keeps SIGHUP from ending the process, and returns the requests to reload. It replaces the
// command's context with one that also ends when the terminal closes.
func HandleHangup(cmd *cobra.Command) <-chan os.Signal {
	ctx, reloads := hangup.Handle(cmp.Or(cmd.Context(), context.Background()), hasTerminal)
	cmd.SetContext(ctx)
	return reloads
}

// hasTerminal reports whether a standard stream is an open terminal. None is under nohup or systemd.
func hasTerminal() bool {
	return slices.ContainsFunc([]int{0, 1, 2}, term.IsTerminal)
}
