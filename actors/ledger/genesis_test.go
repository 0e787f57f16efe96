package ledger

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

func TestDefaults(t *testing.T) {
	if err := ValidateParams(DefaultParams()); err != nil {
		t.Error(err)
	}
}

func TestInvalidParamsAreRejected(t *testing.T) {
	for name, corrupt := range map[string]func(*ledgerv1.Params){
		"no window":                              func(p *ledgerv1.Params) { p.WindowBlocks = 0 },
		"endless window":                         func(p *ledgerv1.Params) { p.WindowBlocks = 1 << 33 },
		"no appeal":                              func(p *ledgerv1.Params) { p.AppealBlocks = 0 },
		"slash rate over 100%":                   func(p *ledgerv1.Params) { p.SlashWrongPpm = million + 1 },
		"treasury share over 100%":               func(p *ledgerv1.Params) { p.TreasuryPpm = million + 1 },
		"bonus without bound":                    func(p *ledgerv1.Params) { p.StakeBonusPpm = maxBonus + 1 },
		"bonus without half":                     func(p *ledgerv1.Params) { p.StakeHalf = 0 },
		"factor without bound":                   func(p *ledgerv1.Params) { p.CorrelationFactor = maxFactor + 1 },
		"fee above the maximum supply":           func(p *ledgerv1.Params) { p.Fee = 1 << 63 },
		"unbonding ends before evidence expires": func(p *ledgerv1.Params) { p.UnbondingBlocks = p.EvidenceBlocks },
		"claim period outlasts evidence":         func(p *ledgerv1.Params) { p.ClaimBlocks = p.EvidenceBlocks },
	} {
		p := DefaultParams()
		corrupt(p)
		if err := ValidateParams(p); !errors.Is(err, ErrParams) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestInvalidGenesisIsRejected(t *testing.T) {
	for name, corrupt := range map[string]func(*ledgerv1.Genesis){
		"no name":             func(g *ledgerv1.Genesis) { g.ChainId = "" },
		"capital name":        func(g *ledgerv1.Genesis) { g.ChainId = "Chain" },
		"long name":           func(g *ledgerv1.Genesis) { g.ChainId = strings.Repeat("a", 33) },
		"time before 1970":    func(g *ledgerv1.Genesis) { g.TimeUs = -1 },
		"no params":           func(g *ledgerv1.Genesis) { g.Params = nil },
		"no money":            func(g *ledgerv1.Genesis) { g.Endowments = nil },
		"too much money":      func(g *ledgerv1.Genesis) { g.Endowments[0].Balance = MaxSupply },
		"too much by far":     func(g *ledgerv1.Genesis) { g.Endowments[0].Stake = 1<<64 - 1 },
		"endowed twice":       func(g *ledgerv1.Genesis) { g.Endowments[1].Key = g.Endowments[0].Key },
		"key of 31 bytes":     func(g *ledgerv1.Genesis) { g.Endowments[0].Key = g.Endowments[0].Key[1:] },
		"no validator":        func(g *ledgerv1.Genesis) { g.Validators = nil },
		"three validators":    func(g *ledgerv1.Genesis) { g.Validators = g.Validators[:3] },
		"duplicate validator": func(g *ledgerv1.Genesis) { g.Validators[1].Key = g.Validators[0].Key },
		"peer twice":          func(g *ledgerv1.Genesis) { g.Validators[1].Peer = g.Validators[0].Peer },
		"poor validator":      func(g *ledgerv1.Genesis) { g.Endowments[0].Stake = 5 },
		"unendowed validator": func(g *ledgerv1.Genesis) { g.Validators[0].Key = pub(unfunded) },
		"newer field":         func(g *ledgerv1.Genesis) { g.ProtoReflect().SetUnknown(unknownField()) },
	} {
		g := genesisOf(shortParams())
		corrupt(g)
		if _, _, err := Genesis(encode(g)); !errors.Is(err, ErrGenesis) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := ParseGenesis(make([]byte, MaxGenesisBytes+1)); !errors.Is(err, ErrGenesis) {
		t.Errorf("too large: %v", err)
	}
	if _, err := ParseGenesis([]byte{1}); !errors.Is(err, ErrGenesis) {
		t.Errorf("no message: %v", err)
	}
	g := genesisOf(shortParams())
	g.Validators = g.Validators[2:3]
	if _, _, err := Genesis(encode(g)); err != nil {
		t.Errorf("one validator: %v", err)
	}
}

// TestGenesisEncodingIdentifiesChain checks that two encodings of a genesis start different chains,
// even if their states are equal.
func TestGenesisEncodingIdentifiesChain(t *testing.T) {
	g := genesisOf(shortParams())
	a, ha, err := Genesis(encode(g))
	if err != nil {
		t.Fatal(err)
	}
	g.Validators[0], g.Validators[1] = g.Validators[1], g.Validators[0]
	b, hb, err := Genesis(encode(g))
	if err != nil {
		t.Fatal(err)
	}
	if a.Root() != b.Root() || bytes.Equal(ha, hb) || a.Head() == b.Head() {
		t.Error("want equal state roots and different headers for two encodings of one genesis")
	}
}

func FuzzGenesis(f *testing.F) {
	f.Add(encode(genesisOf(shortParams())))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, _, err := Genesis(b)
		if err != nil {
			return
		}
		if _, _, err := s.Execute(1, nil); err != nil {
			t.Error(err)
		}
	})
}
