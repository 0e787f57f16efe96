package workercmd

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/internal/guest"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/wire"
	"github.com/shardy-network/orchestrator/gateway/x/pay"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func TestOnlyAgentSettingsRestartAnAgent(t *testing.T) {
	s := &agentSet{wallet: new(pay.Wallet), named: new(workerFlags).namedOperators}
	s.init(agent.Config{Log: slog.Default()}, sandbox.Config{})
	o := operatorAt("https://a.example")
	restarts := 0
	s.assign(o, func() { restarts++ })
	if err := s.Configure(guest.Settings{CPUShare: 30, Operators: []string{"b"}}); err != nil || restarts != 0 {
		t.Fatalf("%d restarts, %v", restarts, err)
	}
	payout := make(ed25519.PublicKey, ed25519.PublicKeySize)
	changed := guest.AgentSettings{Memory: 100, CacheSize: 5, DisplayName: "Ann", Payout: pay.Address(payout)}
	if err := s.Configure(guest.Settings{AgentSettings: changed}); err != nil || restarts != 1 {
		t.Fatalf("%d restarts, %v", restarts, err)
	}
	cfg, box := s.assign(o, nil)
	if cfg.Profile.DisplayName != "Ann" || cfg.MaxAllocation != 100*mebibyte || box.MaxModuleMemory != 100*mebibyte ||
		cfg.DiskBytes != 5*mebibyte || box.CacheBytes != 5*mebibyte || !payout.Equal(s.wallet.Payout) {
		t.Errorf("got %+v and %+v", cfg, box)
	}
}

func TestOnlyBansEndAServiceForGood(t *testing.T) {
	ban := fmt.Errorf("a: %w", wire.Errorf(workerv1.ErrorCode_ERROR_CODE_BANNED, "no"))
	for err, want := range map[error]bool{nil: false, errors.Join(ban, ban): true, errors.Join(ban, errJoined): false} {
		if onlyBans(err) != want {
			t.Errorf("%v: want %v", err, want)
		}
	}
}

func TestOperatorIsServedIfItsCacheCannotBeCreated(t *testing.T) {
	s := &agentSet{wallet: new(pay.Wallet)}
	const file = "agents.go"
	s.init(agent.Config{Log: slog.New(slog.DiscardHandler), CacheDir: file}, sandbox.Config{CacheDir: file})
	if cfg, box := s.assign(operatorAt("https://a.example"), nil); cfg.CacheDir != "" || box.CacheDir != "" {
		t.Errorf("the caches are %q and %q, want none", cfg.CacheDir, box.CacheDir)
	}
}
