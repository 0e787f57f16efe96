// Command shardy is the single binary that contains the orchestrator, the worker, the client and
// the audit tools.
//
// The client commands are in package cli. This package holds the commands that run long-lived
// processes: serve, worker, dev, demo and log serve.
package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/workercmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli"
)

func main() {
	os.Exit(cli.Main(processCommands()...))
}

// processCommands returns the commands that this package adds to those of the client.
func processCommands() []*cobra.Command {
	return []*cobra.Command{serveCommand(), workercmd.Command(), devCommand(), demoCommand(), logCommand()}
}
