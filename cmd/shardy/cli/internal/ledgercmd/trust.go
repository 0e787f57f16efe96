package ledgercmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/mesh/verify"
)

func genesisFlag(c *cobra.Command, to *string) {
	c.Flags().StringVar(to, "genesis", "", "trusted genesis file, or its hash, against which answers are verified (default: from the context)")
}

// trustedGenesis returns the genesis that the --genesis flag or the context names, or nil if
// neither does. A file is read locally. For a hash, the genesis is fetched from the orchestrator
// and must have that hash.
func trustedGenesis(ctx context.Context, a *core.App, api *core.Client, given string) (*verify.Genesis, error) {
	if given == "" {
		r, err := a.ResolveSettings()
		if err != nil {
			return nil, err
		}
		given = r.Genesis.Value
	}
	switch {
	case given == "":
		return nil, nil
	case !core.IsHex32(given):
		return readGenesisFile(a, given)
	}
	root, err := verify.FetchGenesis(ctx, api)
	if err != nil {
		return nil, err
	}
	if got := core.Hex(root.Hash[:]); !strings.EqualFold(got, given) {
		return nil, core.Exitf(core.ExitRefused, "the orchestrator's ledger has genesis %s, not %s", got, given)
	}
	return root, nil
}

// trustedOrFetchedGenesis returns the trusted genesis if there is one, and otherwise the one that
// the orchestrator reports.
func trustedOrFetchedGenesis(ctx context.Context, a *core.App, api *core.Client, given string) (root *verify.Genesis, trusted bool, err error) {
	if root, err = trustedGenesis(ctx, a, api, given); root != nil || err != nil {
		return root, true, err
	}
	root, err = verify.FetchGenesis(ctx, api)
	return root, false, err
}

func readGenesisFile(a *core.App, name string) (*verify.Genesis, error) {
	encoded, err := a.ReadBinary(name, light.MaxGenesisFileBytes)
	if err != nil {
		return nil, err
	}
	root, err := verify.ParseGenesis(encoded)
	if err != nil {
		return nil, core.Exitf(core.ExitRefused, "%s: %w", name, err)
	}
	return root, nil
}
