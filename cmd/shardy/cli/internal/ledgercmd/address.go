package ledgercmd

import (
	"context"
	"errors"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/agent/pay"
)

func ledgerAddress(a *core.App) *cobra.Command {
	var create bool
	c := &cobra.Command{
		Use:   "address KEY-FILE",
		Short: "Print the payout address of a key",
		Long: "Print the address that workers take as --payout. It is the public key with a checksum, and is not\n" +
			"secret. The command needs the private key, so that money goes only to an account that you control.",
		Example: "  shardy ledger address savings.key --create",
		Args:    cobra.ExactArgs(1),
		RunE: a.RunE(func(_ context.Context, args []string) error {
			key, err := core.LoadSigner(args[0])
			if create && errors.Is(err, fs.ErrNotExist) {
				key, err = agent.LoadKey(args[0])
			}
			if err != nil {
				return err
			}
			public := core.PublicKey(key)
			if a.JSON {
				return a.PrintJSON(map[string]string{"key": core.Hex(public), "address": pay.Address(public)})
			}
			return a.PrintLines(pay.Address(public))
		}),
	}
	c.Flags().BoolVar(&create, "create", false, "create the key file if it does not exist; a key is never replaced")
	return c
}
