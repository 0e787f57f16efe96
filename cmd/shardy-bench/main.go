package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == sandbox.Argument {
		if err := sandbox.Child(os.Stdin, os.Stdout); err != nil {
			fmt.Fprintln(os.Stderr, "shardy-bench:", err)
			os.Exit(1)
		}
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	os.Exit(command(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// command runs the program and returns its exit code.
func command(ctx context.Context, args []string, out, errs io.Writer) int {
	cfg, err := parse(args, errs)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case err == nil:
		err = run(ctx, cfg, out, errs)
	}
	if err != nil {
		_, _ = fmt.Fprintln(errs, "shardy-bench:", err)
		return 1
	}
	return 0
}

func run(ctx context.Context, cfg config, out, errs io.Writer) error {
	switch cfg.role {
	case "":
	case roleServer:
		return serve(ctx, cfg)
	case roleWorker:
		return work(ctx, cfg)
	case roleLog:
		return serveLog(ctx, cfg)
	case roleIdle:
		return idle(ctx, cfg)
	default:
		return fmt.Errorf("%w: -role", errFlag)
	}
	if cfg.mode == "table" && cfg.modeGiven {
		return table(ctx, cfg, out, out)
	}
	// If -compare is given without -mode, standard output must hold only JSON lines, which scripts
	// parse. The table therefore goes to standard error.
	if cfg.mode == "table" {
		return table(ctx, cfg, out, errs)
	}
	if cfg.mode == "history" {
		return runHistory(ctx, cfg, out, errs)
	}
	if cfg.compare == "stalled" {
		return compareStalled(ctx, cfg, out)
	}
	if with := features[cfg.compare]; with != nil {
		return compareWith(ctx, cfg, with, out)
	}
	if cfg.compare != "" {
		return compare(ctx, cfg, out)
	}
	f, err := measure(ctx, cfg)
	if err != nil {
		return err
	}
	return f.print(out)
}

func measure(ctx context.Context, cfg config) (metrics, error) {
	switch cfg.mode {
	case "idle":
		return measureIdle(ctx, cfg)
	case "restart":
		return measureRestart(ctx, cfg)
	case "reassign":
		return measureReassign(ctx, cfg)
	case "startup":
		return measureStartup(ctx, cfg)
	case "growth":
		return measureGrowth(ctx, cfg)
	case "takeover":
		return measureTakeover(ctx, cfg)
	case "fleet":
		return measureFleet(ctx, cfg)
	case "content":
		return measureContent(ctx, cfg)
	case "replay":
		return measureReplay(ctx, cfg)
	default:
		return measureLoad(ctx, cfg)
	}
}
