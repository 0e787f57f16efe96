package workercmd

import (
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/ledger/offer"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/agent/pay"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// paymentFlags say for which pay the worker works.
type paymentFlags struct {
	own         ed25519.PublicKey // the worker's key; nil until it is loaded
	genesisFile string
	policy      pay.Policy
}

func (f *paymentFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.Uint64Var(&f.policy.MinPrice, "min-price", 0,
		"lowest price to work for, in micro-units per million units of fuel; 0 also accepts operators without a ledger")
	flags.BoolVar(&f.policy.Volunteer, "volunteer", false,
		"keep working for an operator that cannot pay or has stopped paying")
	flags.DurationVar(&f.policy.Timeout, "pay-timeout", pay.DefaultTimeout,
		"time for which results may stay unpaid before the worker stops working for their operator")
	flags.StringVar(&f.genesisFile, "genesis", "",
		"genesis file with which to verify earnings and operators' funds (default: that of --mesh-genesis)")
	cmdline.GroupFlags(cmd, "Payment", "payout", "min-price", "volunteer", "pay-timeout", "genesis")
}

// wallet returns the wallet for the worker's key, without a payout account. Its errors are usage errors.
func (f *workerFlags) wallet(key ed25519.PrivateKey) (*pay.Wallet, error) {
	w := &pay.Wallet{Key: key, Policy: f.payment.policy}
	if w.Policy.Timeout < time.Second {
		return nil, fmt.Errorf("--pay-timeout %s: must be at least 1s", w.Policy.Timeout)
	}
	if w.Policy.Volunteer && w.Policy.MinPrice > 0 {
		return nil, errors.New("--volunteer works at any price, so it cannot be combined with --min-price")
	}
	if f.dishonest != "" { // Wrong results are not paid, which would end the demonstration.
		w.Policy.Volunteer = true
	}
	file := cmp.Or(f.payment.genesisFile, f.operators.genesisFile)
	if file == "" {
		return w, nil
	}
	encoded, err := written.File(file, maxGenesisBytes)
	if err == nil {
		w.GenesisFile = sha256.Sum256(encoded)
		w.Genesis, err = offer.ParseGenesis(encoded)
	}
	if err != nil {
		return nil, fmt.Errorf("genesis %s: %w", file, err)
	}
	return w, nil
}

// browserStorage returns the same choices as the page at /join stores them.
func (f *paymentFlags) browserStorage(payout string) map[string]string {
	return map[string]string{
		"shardy payout":      strings.TrimSpace(payout),
		"shardy min-price":   strconv.FormatUint(f.policy.MinPrice, 10),
		"shardy volunteer":   strconv.FormatBool(f.policy.Volunteer),
		"shardy pay-timeout": strconv.FormatInt(f.policy.Timeout.Milliseconds(), 10),
	}
}

// checkPayout validates the payout setting. An empty flag is an error, because it may come from an unset variable.
func (f *paymentFlags) checkPayout(address string, isFlag bool) error {
	name := "payout"
	if isFlag {
		name = "--payout"
	} else if address == "" {
		return nil
	}
	key, err := pay.ParseAddress(address)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if key.Equal(f.own) {
		return fmt.Errorf("%s is the address of the worker's own key, which is paid without this setting", name)
	}
	return nil
}

// addressCommand is the counterpart of "shardy ledger address".
func addressCommand() *cobra.Command {
	var create bool
	cmd := &cobra.Command{
		Use:     "address KEY-FILE",
		Short:   "Create a payout address, or print that of a key",
		Long:    "Print the address that workers take as --payout. Only the key file can spend the money, so keep a copy.",
		Example: "  shardy-worker address savings.key --create",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			_, err := os.Stat(args[0])
			missing := errors.Is(err, fs.ErrNotExist)
			if missing && !create {
				return fmt.Errorf("%w; --create makes a new key", err)
			}
			key, err := agent.LoadKey(args[0])
			if err != nil {
				return err
			}
			if missing {
				cmd.PrintErrf("Created %s. Keep a copy: without it, the money at this address is lost.\n", args[0])
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), pay.Address(key.Public().(ed25519.PublicKey)))
			return err
		},
	}
	cmd.Flags().BoolVar(&create, "create", false, "create the key file if it does not exist; a key is never replaced")
	return cmd
}
