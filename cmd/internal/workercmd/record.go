package workercmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/ownrecord"
)

const recordTimeout = 20 * time.Second

func recordCommand() *cobra.Command {
	var servers, keyFile string
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "record",
		Short: "Show your worker's results and its rank",
		Long: "Show what an orchestrator has recorded about your worker.\n" +
			"The request is signed with the worker's key, and needs no token.",
		Example: "  shardy worker record --server https://orchestrator.example",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			record, err := fetchRecord(cmd.Context(), servers, keyFile)
			if err != nil {
				return err
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(record)
			}
			return printRecord(cmd.OutOrStdout(), record)
		},
	}
	cmd.Flags().StringVar(&servers, "server", "http://127.0.0.1:7420",
		"URL of the orchestrator; further URLs of the same operator (comma-separated) are used for failover")
	cmd.Flags().StringVar(&keyFile, "key-file", cmdline.WorkerKeyFile(), "file with the worker's private key")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func fetchRecord(ctx context.Context, servers, keyFile string) (ownrecord.Record, error) {
	addresses, err := cmdline.CleanAddresses(servers)
	if err != nil {
		return ownrecord.Record{}, err
	}
	if len(addresses) == 0 {
		return ownrecord.Record{}, cmdline.Usage(errors.New("--server: want an address"))
	}
	if _, err := os.Stat(keyFile); err != nil { // LoadKey would create a key.
		return ownrecord.Record{}, fmt.Errorf("--key-file: %w", err)
	}
	key, err := agent.LoadKey(keyFile)
	if err != nil {
		return ownrecord.Record{}, err
	}
	var failures []error
	for _, address := range addresses {
		attempt, cancel := context.WithTimeout(ctx, recordTimeout)
		record, err := ownrecord.Fetch(attempt, address, key)
		cancel()
		if err == nil {
			return record, nil
		}
		failures = append(failures, fmt.Errorf("%s: %w", safetext.RedactURL(address), err))
	}
	return ownrecord.Record{}, errors.Join(failures...)
}

func printRecord(out io.Writer, r ownrecord.Record) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	if r.State != "" {
		fmt.Fprintf(w, "State\t%s, tier %d\n", r.State, r.Tier)
	}
	fmt.Fprintf(w, "Results\t%d agreed, %d contradicted, %d refused, %d lost\n",
		r.Agreed, r.Contradicted, r.Refused, r.Lost)
	if c := r.Contribution; c != nil {
		fuel := strings.TrimSpace(humanize.SIWithDigits(c.Fuel, 2, ""))
		fmt.Fprintf(w, "Verified\t%d, with %s fuel\n", c.Results, fuel)
		fmt.Fprintf(w, "Tag\t%s\n", c.Tag)
		if c.Rank > 0 {
			fmt.Fprintf(w, "Rank\t%d, as %s\n", c.Rank, c.Name)
		}
	}
	return w.Flush()
}
