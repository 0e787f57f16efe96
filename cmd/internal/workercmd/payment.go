package workercmd

import (
	"cmp"
	"crypto/ed25519"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/x/offer"
	"github.com/shardy-network/orchestrator/cmd/internal/flaggroup"
	"github.com/shardy-network/orchestrator/gateway/written"
	"github.com/shardy-network/orchestrator/gateway/x/pay"
)

// paymentFlags say where the worker's pay goes, and for which pay it works.
type paymentFlags struct {
	payout      string
	genesisFile string
	policy      pay.Policy
}

func (f *paymentFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.payout, "payout", "",
		"address to which the worker forwards its whole balance; \"shardy ledger address\" prints one")
	flags.Uint64Var(&f.policy.MinPrice, "min-price", 0,
		"lowest price to work for, in micro-units per million units of fuel; 0 also accepts operators without a ledger")
	flags.BoolVar(&f.policy.Volunteer, "volunteer", false,
		"keep working for an operator that cannot pay or has stopped paying")
	flags.DurationVar(&f.policy.Timeout, "pay-timeout", pay.DefaultTimeout,
		"time for which results may stay unpaid before the worker stops working for their operator")
	flags.StringVar(&f.genesisFile, "genesis", "",
		"genesis file with which to verify earnings and operators' funds (default: that of --mesh-genesis)")
	flaggroup.Add(cmd, "Payment", "payout", "min-price", "volunteer", "pay-timeout", "genesis")
}

// wallet returns the wallet for the worker's key. Its errors are usage errors.
func (f *workerFlags) wallet(cmd *cobra.Command, key ed25519.PrivateKey) (_ *pay.Wallet, err error) {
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
	if f.payment.payout != "" || cmd.Flags().Changed("payout") {
		w.Payout, err = pay.ParseAddress(f.payment.payout)
		if err != nil {
			return nil, fmt.Errorf("--payout: %w", err)
		}
		if w.Payout.Equal(key.Public()) {
			return nil, errors.New("--payout is the address of the worker's own key, which is paid without this flag")
		}
	}
	file := cmp.Or(f.payment.genesisFile, f.operators.genesisFile)
	if file == "" {
		return w, nil
	}
	encoded, err := written.File(file, maxGenesisBytes)
	if err == nil {
		w.Genesis, err = offer.ParseGenesis(encoded)
	}
	if err != nil {
		return nil, fmt.Errorf("genesis %s: %w", file, err)
	}
	return w, nil
}

// browserStorage returns the same choices as the page at /join stores them.
func (f *paymentFlags) browserStorage() map[string]string {
	return map[string]string{
		"shardy payout":      strings.TrimSpace(f.payout),
		"shardy min-price":   strconv.FormatUint(f.policy.MinPrice, 10),
		"shardy volunteer":   strconv.FormatBool(f.policy.Volunteer),
		"shardy pay-timeout": strconv.FormatInt(f.policy.Timeout.Milliseconds(), 10),
	}
}
