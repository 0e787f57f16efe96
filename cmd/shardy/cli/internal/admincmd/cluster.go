package admincmd

import (
	"context"
	"crypto/ed25519"
	"errors"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/events/safetext"
)

// ClusterCommand returns "shardy cluster".
func ClusterCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{
		Use: "cluster", Short: "Manage a cluster of orchestrator processes",
		Long: "The members of a cluster act as one orchestrator. They share an event log and divide the work into 256 shards. If a member fails, the others take over its shards.",
	}
	c.AddCommand(clusterStatus(a), clusterShards(a), clusterDrain(a), clusterInvite(a))
	return c
}

func clusterInvite(a *core.App) *cobra.Command {
	var dataDir string
	c := &cobra.Command{
		Use: "invite FILE", Short: "Write a file with the secrets that the members of a cluster share", Args: cobra.ExactArgs(1),
		Long:    "Write the cluster's shared secrets to FILE. Anyone who has this file can join the cluster, so protect it like the server's private key.\n" + "With --data-dir, the cluster keeps the identity of that directory's orchestrator: the same key and the same ledger account.",
		Example: "  shardy cluster invite cluster.json\n  shardy cluster invite --data-dir /var/lib/shardy cluster.json",
		RunE: a.RunE(func(_ context.Context, args []string) error {
			file := args[0]
			secrets, err := identity.NewCluster(dataDir)
			if errors.Is(err, identity.ErrNoKeys) {
				return core.Exitf(core.ExitNotFound, "%w", err)
			}
			if err != nil {
				return err
			}
			if err := secrets.Write(file); errors.Is(err, fs.ErrExist) {
				return core.Exitf(core.ExitRefused, "%s already exists: cluster secrets are never overwritten", file)
			} else if err != nil {
				return err
			}
			if a.JSON {
				key := ed25519.NewKeyFromSeed(secrets.Server[:])
				return a.PrintJSON(map[string]any{"file": file, "key": core.Hex(core.PublicKey(key))})
			}
			return a.PrintLines(
				"Copy "+file+" to the machine of each member, and keep it secret: anyone who can read it can join the cluster.",
				"Start each member with: shardy serve --cluster "+safetext.QuoteShell(file)+
					" --node NAME --log URL --blob-url URL --data-dir DIR --cluster-listen HOST:PORT",
			)
		}),
	}
	c.Flags().StringVar(&dataDir, "data-dir", "", "reuse the keys in this data directory (default: generate new keys)")
	return c
}
