// Command shardy is the single binary that contains the orchestrator, the worker, the client and
// the audit tools.
//
// The client commands are in package cli. This package holds the commands that run long-lived
// processes: serve, worker, dev, demo and log serve.
package main

import (
	"os"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli"
)

func main() {
	os.Exit(cli.Main(serveCommand(), workerCommand(), devCommand(), demoCommand(), logCommand()))
}
