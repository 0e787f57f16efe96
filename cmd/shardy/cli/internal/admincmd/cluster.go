package admincmd

import (
	"context"
	"crypto/ed25519"
	"errors"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
)

func ClusterCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{
		Use: "cluster", Short: "Run several processes as one orchestrator, and see how they share the work",
		Long: "The processes of a cluster share one event log, split the work into 256 shards, and take over what a dead one held.",
	}
	c.AddCommand(clusterStatus(a), clusterShards(a), clusterDrain(a), clusterInvite(a))
	return c
}

func clusterInvite(a *core.App) *cobra.Command {
	var dataDir string
	c := &cobra.Command{
		Use: "invite FILE", Short: "Write the secrets that all processes of a cluster share", Args: cobra.ExactArgs(1),
		Long: "Invite writes a file that makes whoever has it a part of the cluster: keep it as you keep the server's key.\n" +
			"With --data-dir the cluster goes on as the orchestrator of that folder: same key, same account on the ledger.",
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
				return core.Exitf(core.ExitRefused, "%s exists: a cluster's secrets are never overwritten", file)
			} else if err != nil {
				return err
			}
			if a.JSON {
				key := ed25519.NewKeyFromSeed(secrets.Server[:])
				return a.PrintJSON(map[string]any{"file": file, "key": core.Hex(core.PublicKey(key))})
			}
			return a.PrintLines(
				"Copy "+file+" to the machine of each process; whoever can read it is a part of the cluster.",
				"Start each with: shardy serve --cluster "+file+" --node NAME --log URL --blob-url URL --data-dir DIR --cluster-listen HOST:PORT",
			)
		}),
	}
	c.Flags().StringVar(&dataDir, "data-dir", "", "take the keys of this data folder (default: new ones)")
	return c
}
