// Package daemon sets up the processes of shardy and shardy-worker: their sandbox and GPU children, their diagnostic
// output, and their signals. [HandleHangup] tells a request to reload from the closing of the terminal.
package daemon

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/gateway/agent/gpu"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// Main calls run with a context that ends at SIGINT or SIGTERM, and returns its exit code. If the process was started
// as a sandbox or GPU child, Main runs that child instead.
func Main(run func(context.Context) int) int {
	if len(os.Args) == 2 && os.Args[1] == sandbox.Argument {
		if err := sandbox.Child(os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, err) // The parent reports the first line.
			return cmdline.ExitFailed
		}
		return cmdline.ExitOK
	}
	if len(os.Args) == 3 && os.Args[1] == gpu.Argument {
		if err := gpu.Child(os.Args[2], os.Stdin, gpu.Answers()); err != nil {
			return cmdline.ExitFailed
		}
		return cmdline.ExitOK
	}
	prepareConsole()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return run(ctx)
}
