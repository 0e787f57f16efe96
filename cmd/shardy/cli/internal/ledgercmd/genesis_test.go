package ledgercmd

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func TestSetParam(t *testing.T) {
	p := ledger.DefaultParams()
	for _, text := range []string{"fee=7", "slash_on_quorum=true", "unbonding_blocks=1000"} {
		if err := setParam(p, text); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
	if p.Fee != 7 || !p.SlashOnQuorum || p.UnbondingBlocks != 1000 {
		t.Errorf("%v", p)
	}
	for _, text := range []string{"fee", "fee=", "fee=-1", "fee=1.5", "none=1", "slash_on_quorum=perhaps", "=1", ""} {
		if err := setParam(new(ledgerv1.Params), text); core.ExitCode(err) != core.ExitUsage {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestParseEndowment(t *testing.T) {
	key := strings.Repeat("ab", 32)
	for text, want := range map[string][2]uint64{
		"100000": {100_000, 0}, "100000,20000": {100_000, 20_000}, "1000,20000": {1000, 20_000}, "0,20000": {0, 20_000},
		"500.0,100": {500, 100}, "5000,100": {5000, 100}, "12,5": {12, 5},
	} {
		if e, err := parseEndowment(key + "=" + text); err != nil || e.Balance != want[0]*core.MicroPerUnit || e.Stake != want[1]*core.MicroPerUnit {
			t.Errorf("%s: %v, %v", text, e, err)
		}
	}
	for text, want := range map[string]string{
		"100,000": "write 100000", "1,500": "write 1500, or 1.0,500 for a stake of 500", "100,000,20000": "without thousands separators", "1.000": "write 1 or 1000",
		"1.000.000": "write 1000000", "100 000": "write 100000", "100000,20.000": "write 20 or 20000", "100000,": "want units",
	} {
		if e, err := parseEndowment(key + "=" + text); core.ExitCode(err) != core.ExitUsage || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, %v, want %q", text, e, err, want)
		}
	}
}
