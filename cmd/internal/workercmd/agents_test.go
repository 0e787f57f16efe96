package workercmd

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/agent/limits"
	"github.com/shardy-network/orchestrator/gateway/agent/pay"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func TestOnlyAgentSettingsRestartAnAgent(t *testing.T) {
	s := &agentSet{wallet: new(pay.Wallet), named: new(workerFlags).namedOperators}
	s.init(agent.Config{Log: slog.Default()}, sandbox.Config{})
	o := operatorAt("https://a.example")
	restarts := 0
	s.assign(o, func() { restarts++ })
	if err := s.Configure(limits.Settings{CPUShare: 30, Operators: []string{"b"}}); err != nil || restarts != 0 {
		t.Fatalf("%d restarts, %v", restarts, err)
	}
	payout := make(ed25519.PublicKey, ed25519.PublicKeySize)
	changed := limits.AgentSettings{Memory: 100, CacheSize: 5, DisplayName: "Ann", Payout: pay.Address(payout)}
	if err := s.Configure(limits.Settings{AgentSettings: changed}); err != nil || restarts != 1 {
		t.Fatalf("%d restarts, %v", restarts, err)
	}
	cfg, box := s.assign(o, nil)
	if cfg.Profile.DisplayName != "Ann" || cfg.MaxAllocation != 100*mebibyte || box.MaxModuleMemory != 100*mebibyte ||
		cfg.DiskBytes != 5*mebibyte || box.CacheBytes != 5*mebibyte || !payout.Equal(s.wallet.Payout) {
		t.Errorf("got %+v and %+v", cfg, box)
	}
}

func TestCacheSizeLimitsAllCachesTogether(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	root := t.TempDir()
	dirs := []string{root}
	for _, address := range []string{"https://left.example", "https://a.example"} {
		dir, err := operatorAt(address).CacheDir(root)
		must(err)
		dirs = append(dirs, dir)
	}
	for _, dir := range dirs {
		for i := range 4 {
			must(os.WriteFile(filepath.Join(dir, fmt.Sprintf("%064x", i)), make([]byte, mebibyte/4), 0o600))
		}
	}
	s := &agentSet{wallet: new(pay.Wallet), named: new(workerFlags).namedOperators}
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	s.init(agent.Config{Log: slog.Default(), CacheDir: root, Key: key}, sandbox.Config{})
	for _, address := range []string{"https://left.example", "https://a.example"} {
		must(os.MkdirAll(s.saveDir(operatorAt(address)), 0o700))
	}
	settings := limits.Settings{AgentSettings: limits.AgentSettings{CacheSize: 1}}
	restarts := 0
	for i, address := range []string{"https://a.example", "https://b.example"} {
		n := i + 1
		settings.Operators = append(settings.Operators, address)
		must(s.Configure(settings))
		cfg, _ := s.assign(operatorAt(address), func() { restarts++ })
		if cfg.DiskBytes != int64(mebibyte/n) || restarts != i {
			t.Errorf("%d operators: %d bytes each, after %d restarts", n, cfg.DiskBytes, restarts)
		}
		for j, want := range []int{0, 0, 4 / n} {
			if files, _ := filepath.Glob(filepath.Join(dirs[j], "0*")); len(files) != want {
				t.Errorf("%d operators: cache %d has %d files, want %d", n, j, len(files), want)
			}
		}
	}
	if saves, _ := filepath.Glob(filepath.Join(s.ownSaves(), "*")); !slices.Equal(saves, []string{s.saveDir(operatorAt("https://a.example"))}) {
		t.Errorf("the directories of saves are %s", saves)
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
	s.init(agent.Config{Log: slog.New(slog.DiscardHandler), CacheDir: file, Key: ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))}, sandbox.Config{CacheDir: file})
	if cfg, box := s.assign(operatorAt("https://a.example"), nil); cfg.CacheDir != "" || box.CacheDir != "" {
		t.Errorf("the caches are %q and %q, want none", cfg.CacheDir, box.CacheDir)
	}
}
