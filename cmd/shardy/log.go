package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/deployment"
	"github.com/shardy-network/orchestrator/cmd/shardy/logserver"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// logCommand takes the place of the client's command of that name, and has its verbs too.
func logCommand() *cobra.Command {
	c := &cobra.Command{Use: "log", Short: "Serve the event log of a data folder, and look after it"}
	c.AddCommand(logServeCommand(), hashPasswordCommand())
	return c
}

func hashPasswordCommand() *cobra.Command {
	return &cobra.Command{
		Use: "hash-password", Short: "Read a password from the standard input and print what a users' file holds of it", Args: cobra.NoArgs,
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
	f.DurationVar(to, "archive-after", 0, "move events that are older into archives, 20 million and more at a time, for example 2160h; 0: never")
}

func logServeCommand() *cobra.Command {
	f := logserver.Flags{Listen: "127.0.0.1:2113"}
	var dataDir, addressFile, logFormat, logLevel string
	var plain bool
	var archiveAfter time.Duration
	c := &cobra.Command{
		Use: "serve", Short: "Serve the event log of a data folder, without an orchestrator",
		Long: "Serve the event log of a data folder over EventStoreDB's gRPC protocol, so that orchestrators elsewhere keep their\n" +
			"events in it (shardy serve --log esdb://...) and official clients of any language read it.",
		Example: "  shardy log serve --data-dir /var/lib/shardy-log --listen 127.0.0.1:2113",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			logger, err := logger(cmd.ErrOrStderr(), logFormat, logLevel)
			if err != nil {
				return err
			}
			cfg, err := f.Config(logger)
			if err != nil {
				return cli.Usage(err)
			}
			if dataDir == "" || f.Listen == "" {
				return cli.Usage(errors.New("--data-dir and --listen are needed"))
			}
			if err := cli.CheckFile(addressFile); err != nil {
				return err
			}
			if err := deployment.RefuseBackup(dataDir); err != nil {
				return err
			}
			ignoreFileSizeSignal()
			dir := orchestrator.LogDir(dataDir)
			if err := os.MkdirAll(dir, 0o700); err != nil {
				return err
			}
			log, err := pebblelog.Open(dir, pebblelog.Options{Logger: logger, ArchiveAfter: archiveAfter})
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, log.Close()) }()
			served := events.Log(log)
			if plain {
				served = struct {
					events.Log
					events.Backward
					events.Tombstoner
				}{log, log, log}
			}
			s, err := logserver.Start(cmd.Context(), served, f.Listen, cfg)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, s.Close()) }()
			if err := writeAddressFile(cmd.Context(), addressFile, s.Addr()); err != nil {
				return err
			}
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
	c.Flags().StringVar(&dataDir, "data-dir", "", "folder whose log is served; made when it is not there")
	c.Flags().BoolVar(&plain, "plain", false, "offer only what EventStoreDB does, to see how orchestrators run on one")
	c.Flags().StringVar(&addressFile, "address-file", "", "write the address that is served to this file once it is")
	c.Flags().StringVar(&logFormat, "log-format", "text", "text or json")
	c.Flags().StringVar(&logLevel, "log-level", "info", "debug, info, warn or error")
	return c
}
