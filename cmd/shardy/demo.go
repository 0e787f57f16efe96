package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/internal/daemon"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli"
	"github.com/shardy-network/orchestrator/cmd/shardy/demo"
)

func demoCommand() *cobra.Command {
	var cfg demo.FederationConfig
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a demonstration of verified work with dishonest and failing workers",
		Long: "Start an orchestrator and workers as separate processes, render an image, and classify 2,000 images with a neural\n" +
			"network. Two workers compute each chunk. The demo kills one worker, detects the dishonest ones, and compares every\n" +
			"output with a reference. It exits with status 0 only if every output is correct.\n\n" +
			"Before that, two colluders agree on wrong counts of primes. The referee's sample catches them, and the other workers\n" +
			"compute their chunks again. At the end, a program runs in segments while all its workers are replaced.\n\n" +
			"With --processes 3, the orchestrator runs as three processes that share one log. One is killed during the run and\n" +
			"another is paused for five seconds; the others take over.\n\n" +
			"With --orchestrators 4, there are four operators who do not trust each other, each with its own orchestrator, workers\n" +
			"and jobs. The honest workers find the other operators and compute for all of them.\n" +
			"Verdicts become payments and penalties on a shared ledger, and every balance is verified with a proof.",
		Example: "  shardy demo --quick\n  shardy demo --workers 6 --liars 2 --json\n  shardy demo --processes 3\n  shardy demo --orchestrators 4",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.RefuseOnWindows("the demo", "try shardy dev, or run the demo on Linux"); err != nil {
				return err
			}
			cfg.Out = cmd.OutOrStdout()
			cfg.Err = cmd.ErrOrStderr()
			cfg.Terminal = daemon.IsTerminal(cmd.ErrOrStderr())
			var err error
			cfg.JSON, err = cmd.Flags().GetBool("json")
			if err != nil {
				return err
			}
			for _, name := range []string{"workers", "liars", "colluders", "droppers", "processes"} {
				if cfg.Orchestrators != 1 && cmd.Flags().Changed(name) {
					return cli.Usage(fmt.Errorf("--%s cannot be combined with --orchestrators: the demo then chooses its own workers", name))
				}
			}
			if cfg.Processes > 1 && !cmd.Flags().Changed("log") {
				cfg.Log = demo.Server
			}
			if cfg.Orchestrators == 1 {
				_, err = demo.Run(cmd.Context(), cfg.Config)
			} else {
				_, err = demo.RunFederation(cmd.Context(), cfg)
			}
			if errors.Is(err, demo.ErrFlags) {
				return cli.Usage(err)
			}
			return err
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&cfg.DataDir,
		"data-dir", "", "directory for the log, blobs and rendered image; must not already contain a log (default: a new temporary directory)")
	flags.StringVar((*string)(&cfg.Log), "log", string(demo.Embedded),
		"event log to use: embedded, memory, or server (a separate log server that speaks the EventStoreDB protocol)")
	flags.IntVar(&cfg.Orchestrators, "orchestrators", 1,
		"number of independent operators: 1, or 4 to 7 sharing a ledger (the demo then chooses the workers)")
	flags.IntVar(&cfg.Processes, "processes", 1,
		"number of orchestrator processes: 1, or 3 to 7 as a cluster in which one is killed and one is paused")
	flags.IntVar(&cfg.Workers, "workers", 4, "number of honest workers")
	flags.IntVar(&cfg.Liars, "liars", 1, "number of workers that sign wrong results")
	flags.IntVar(&cfg.Colluders, "colluders", 2,
		"number of workers that sign the same wrong results: 2, or 0 to skip their pipeline")
	flags.IntVar(&cfg.Droppers, "droppers", 1, "number of workers that drop their connection during a task")
	flags.BoolVar(&cfg.Quick, "quick", false,
		"use smaller workloads and no browser tab; takes up to a minute on two busy cores")
	cmdline.GroupFlags(cmd, cmdline.CommonGroup, "quick", "data-dir")
	cmdline.GroupFlags(cmd, "Deployment", "log", "orchestrators", "processes")
	cmdline.GroupFlags(cmd, "Worker", "workers", "liars", "colluders", "droppers")
	return cmd
}
