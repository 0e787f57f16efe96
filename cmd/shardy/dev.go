package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	"github.com/shardy-network/orchestrator/gateway/browser"
	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
)

// devCommand returns the dev command, which is serve plus local workers. It is meant for trying the
// product and for developing modules.
func devCommand() *cobra.Command {
	var f serveFlags
	var workers, liars, colluders int
	var cacheDir string
	cmd := &cobra.Command{
		Use:     "dev",
		Short:   "Run an orchestrator and workers on this machine, until interrupted",
		Example: "  shardy dev --workers 3 --liars 1\n  shardy run module.wasm --input data.bin --chunk-size 65536 --output result.bin",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, ok, err := f.load(cmd)
			if !ok {
				return err
			}
			if workers < 0 || liars < 0 || colluders < 0 || max(workers, liars, colluders) > 64 || workers+liars+colluders > 64 {
				return cli.Usage(fmt.Errorf("--workers %d --liars %d --colluders %d: none may be negative, and the total must be at most 64", workers, liars, colluders))
			}
			return f.dev(cmd.Context(), cfg, cacheDir, workers, liars, colluders)
		},
	}
	f.register(cmd)
	cmd.Flags().IntVar(&workers, "workers", 3, "number of honest workers")
	cmd.Flags().IntVar(&liars, "liars", 0, "number of workers that sign wrong results")
	cmd.Flags().IntVar(&colluders, "colluders", 0, "number of workers that all sign the same wrong results")
	cmd.Flags().StringVar(&cacheDir, "cache-dir", "",
		"directory for the workers' modules, shared data and compiled code, or none to keep them with the deployment "+
			"(default: shardy/dev in the user's cache directory)")
	cmdline.GroupFlags(cmd, cmdline.CommonGroup, "workers", "liars", "colluders", "cache-dir")
	return cmd
}

func (f *serveFlags) dev(ctx context.Context, cfg orchestrator.Config, cacheDir string, workers, liars, colluders int) error {
	dir, err := filepath.Abs(filepath.Join(cfg.DataDir, "processes"))
	if cfg.DataDir == "" && err == nil {
		dir, err = os.MkdirTemp("", "shardy-dev-")
		defer os.RemoveAll(dir)
	}
	if err != nil {
		return err
	}
	// The workers use the same cache directory as the orchestrator, so they reuse the code that it
	// compiled during module validation. Like a worker's cache, it outlasts the deployment.
	cfg.Sandbox.CacheDir = cmp.Or(cmdline.CacheDir(cacheDir, "dev"), filepath.Join(dir, "modules"))
	runtimes := &pythonjob.Provider{Sandbox: cfg.Sandbox, Logger: cfg.Logger}
	runtimes.Sandbox.CacheDir = cmdline.CacheDir("", "compiled") // as in "shardy runtime add"
	cfg.Runtimes = runtimes
	defer runtimes.Wait()
	o, err := f.start(ctx, cfg)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return errors.Join(err, o.Close())
	}
	server, closeProxy, err := localGateway(cfg, o.Addr(), o.Certificate)
	if err != nil {
		return errors.Join(err, o.Close())
	}
	defer func() { _ = closeProxy() }() // The workers have exited by the time this runs.
	at := localURL(cfg, o.Addr())
	cfg.Logger.Info("dashboard is available", "open", at)
	if !cfg.NoBrowsers {
		cfg.Logger.Info("a browser tab can join as a worker", "open", at+browser.Path)
	}
	cfg.Logger.Info("in another terminal, try", "command", "shardy --address "+at+" worker list")
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return o.Run(ctx) })
	procs := &process.Group{LogDir: dir}
	group.Go(func() error {
		defer procs.Stop(5 * time.Second)
		for i := range workers + liars + colluders {
			args := []string{
				"worker", "--server", server, "--sandboxes", "1",
				"--on-battery", "--state-dir", "none", "--no-display",
				"--key-file", filepath.Join(dir, fmt.Sprintf("worker-%d.key", i+1)),
				"--cache-dir", cfg.Sandbox.CacheDir,
				"--nice", "0", // At a low priority, they could not pass the benchmark while this machine is busy.
			}
			if f.requireConfinement {
				args = append(args, "--require-confinement")
			}
			switch {
			case i >= workers+liars:
				args = append(args, "--dishonest", "collude")
			case i >= workers:
				args = append(args, "--dishonest", "lie")
			}
			if _, err := procs.Start(fmt.Sprintf("worker-%d", i+1), args...); err != nil {
				return err
			}
		}
		<-ctx.Done()
		return nil
	})
	return group.Wait()
}
