// Package cli assembles the client commands of shardy: those that call an orchestrator's API, inspect a data directory
// or run a module locally. Each command group is a package below internal, built on internal/core. The commands that
// start a server or a worker (serve, dev, demo, worker, log serve) belong to package main.
//
// Commands write data to stdout and everything else to stderr. Each kind of failure has its own exit code, and the
// output of --json follows cmd/shardy/JSON.md.
package cli
