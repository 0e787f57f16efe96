package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/internal/daemon"
	"github.com/shardy-network/orchestrator/cmd/internal/server/reload"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli"
	"github.com/shardy-network/orchestrator/cmd/shardy/collector"
	"github.com/shardy-network/orchestrator/cmd/shardy/logserver"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/diskspace"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// logCommand returns the log command. cli.Main puts it in place of the command of the same name in
// package cli, and attaches that command's subcommands to it.
func logCommand() *cobra.Command {
	c := &cobra.Command{Use: "log", Short: "Serve and maintain the event log of a data directory"}
	c.AddCommand(logServeCommand(), hashPasswordCommand())
	return c
}

func hashPasswordCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "hash-password",
		Short:   "Read a password from standard input and print its hash for the users file",
		Args:    cobra.NoArgs,
		Example: "  shardy log hash-password < password.txt",
		RunE: func(cmd *cobra.Command, _ []string) error {
			line, err := bufio.NewReader(io.LimitReader(cmd.InOrStdin(), esdbserver.MaxPassword+2)).ReadString('\n')
			if err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			text, err := written.Text([]byte(line))
			if err != nil {
				return cli.Usage(err)
			}
			hash, err := esdbserver.HashPassword(strings.TrimRight(string(text), "\r\n"))
			if err != nil {
				return cli.Usage(err)
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), hash)
			return err
		},
	}
}

func archiveFlag(f *pflag.FlagSet, to *time.Duration) {
	f.DurationVar(to, "archive-after", 0,
		"archive events older than this (for example 2160h), in batches of at least 20 million events; 0 disables archiving")
}

func diskReserveFlag(f *pflag.FlagSet, to *int) {
	f.IntVar(to, "disk-reserve", 0,
		"free disk space in MiB below which uploads and new work are refused; "+
			"0 means 512, or a quarter of a disk below 2 GiB; negative means no reserve")
}

// diskReserve converts the value of --disk-reserve to bytes.
func diskReserve(mib int) (int64, error) {
	const limit = 1 << 20
	if mib > limit {
		return 0, cli.Usage(fmt.Errorf("--disk-reserve %d: must be at most %d MiB", mib, limit))
	}
	return int64(max(mib, -1)) * mebibyte, nil
}

func logServeCommand() *cobra.Command {
	f := logserver.Flags{Listen: "127.0.0.1:2113"}
	var dataDir, addressFile, logFormat, logLevel string
	var plain bool
	var reserveMiB int
	var archiveAfter time.Duration
	c := &cobra.Command{
		Use: "serve", Short: "Serve the event log of a data directory without running an orchestrator",
		Long: "Serve the event log of a data directory over the EventStoreDB gRPC protocol. Remote orchestrators can store their\n" +
			"events in it (shardy serve --log esdb://...), and the official EventStoreDB clients for any language can read it.",
		Example: "  shardy log serve --data-dir /var/lib/shardy-log --listen 127.0.0.1:2113",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			reloads := daemon.HandleHangup(cmd)
			if err := cli.RefuseOnWindows("the log server", "run it on Linux"); err != nil {
				return err
			}
			logger, err := daemon.Logger(cmd.ErrOrStderr(), logFormat, logLevel)
			if err != nil {
				return err
			}
			cfg, err := f.Config(logger)
			if err != nil {
				return cli.Usage(err)
			}
			if dataDir == "" || f.Listen == "" {
				return cli.Usage(errors.New("--data-dir and --listen are required"))
			}
			if err := cli.CheckFile(addressFile); err != nil {
				return err
			}
			if err := storage.RefuseBackup(dataDir); err != nil {
				return err
			}
			reserve, err := diskReserve(reserveMiB)
			if err != nil {
				return err
			}
			ignoreFileSizeSignal()
			dir := orchestrator.LogDir(dataDir)
			if err := os.MkdirAll(dir, 0o700); err != nil {
				return err
			}
			cfg.Disk = diskspace.New(diskspace.Config{
				Disks:   []diskspace.Disk{{Name: "log", Dir: dataDir}},
				Reserve: reserve,
				Measure: pebblelog.DiskSpace,
				Logger:  logger,
			})
			log, err := pebblelog.Open(dir, pebblelog.Options{Logger: logger, ArchiveAfter: archiveAfter})
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, log.Close()) }()
			if err := storage.CheckArchives(dir); err != nil {
				logger.Error("cannot erase archived content", "error", err)
			}
			served := events.Log(log)
			if plain {
				served = struct {
					events.Log
					events.Backward
					events.Tombstoner
				}{Log: log, Backward: log, Tombstoner: log}
			} else if err := storage.RefusePlainDrops(cmd.Context(), log); err != nil {
				return err
			}
			s, err := logserver.Start(cmd.Context(), served, f.Listen, cfg)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, s.Close()) }()
			if err := writeAddressFile(cmd.Context(), addressFile, s.Addr()); err != nil {
				return err
			}
			background, stop := context.WithCancel(cmd.Context())
			defer stop()
			go cfg.Disk.Run(background)
			go collector.Pace(background, collector.OrchestratorFloor)
			watcher := reload.New(logger, nil, s.Sources(f.Files())...)
			watcher.LoadAll() // The files may have changed while the log was opened.
			go watcher.Run(background, reloads)
			logger.Info("serving the log", "address", s.Addr(), "data_dir", dataDir)
			select {
			case <-cmd.Context().Done():
				return nil
			case <-log.Failed():
				return fmt.Errorf("event log stopped: %w", log.Cause())
			case err := <-s.Ended():
				return err
			}
		},
	}
	f.Register(c.Flags(), "")
	archiveFlag(c.Flags(), &archiveAfter)
	diskReserveFlag(c.Flags(), &reserveMiB)
	c.Flags().StringVar(&dataDir, "data-dir", "", "data directory whose log to serve; created if it does not exist")
	c.Flags().BoolVar(&plain, "plain", false,
		"disable the extensions that EventStoreDB lacks, to test how orchestrators behave without them")
	c.Flags().StringVar(&addressFile, "address-file", "", "write the listen address to this file when the server is ready")
	c.Flags().StringVar(&logFormat, "log-format", "text", "format of diagnostic output: text or json")
	c.Flags().StringVar(&logLevel, "log-level", "info", "minimum level of diagnostic output: debug, info, warn or error")
	cmdline.GroupFlags(c, cmdline.CommonGroup, "data-dir", "listen", "users")
	cmdline.GroupFlags(c, "Network", "tls-cert", "tls-key", "client-ca", "advertise", "address-file")
	cmdline.GroupFlags(c, "Storage", "read-only", "disk-reserve", "archive-after")
	cmdline.GroupFlags(c, "Diagnostic", "plain", "log-format", "log-level")
	return c
}
