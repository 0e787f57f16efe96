package client_test

import (
	"context"
	"crypto/ed25519"
	"log"
	"log/slog"
	"os"
	"sync"
	"testing"

	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/operator"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// programFile is a WASI program that copies its input in upper case, or in lower case if it has an argument.
const programFile = "../../actors/workload/wasm/link/testdata/echo.wasm"

var (
	background, stopBackground = context.WithCancel(context.Background())
	running                    sync.WaitGroup
)

// TestMain lets the test binary act as the sandbox's child process.
func TestMain(m *testing.M) {
	sandbox.ServeChild()
	code := m.Run()
	stopBackground()
	running.Wait()
	os.Exit(code)
}

// orchestratorURL returns the address of the orchestrator that the examples share.
var orchestratorURL = sync.OnceValue(func() string { return startOrchestrator() })

// startOrchestrator starts an orchestrator with two workers in this process, and returns its address.
func startOrchestrator(tokens ...operator.Token) string {
	quiet := slog.New(slog.DiscardHandler)
	rules := policy.Default()
	rules.Admission.Tiers[0].Mflops = 1 // The workers must pass the benchmark on a busy machine.
	o, err := orchestrator.New(background, orchestrator.Config{
		Listen: "127.0.0.1:0", Tokens: tokens, Policy: rules, Logger: quiet, NoBrowsers: true,
	})
	if err != nil {
		log.Fatal(err)
	}
	url := "http://" + o.Addr()
	runUntilStopped(o.Run)
	for range 2 {
		runUntilStopped(func(ctx context.Context) error {
			pool, err := agent.NewSandboxPool(1, sandbox.Config{})
			if err != nil {
				return err
			}
			defer pool.Close()
			_, key, err := ed25519.GenerateKey(nil)
			if err != nil {
				return err
			}
			worker, err := agent.New(agent.Config{
				Server: url, Key: key, Runner: pool, Runners: 1, Log: quiet,
				Profile: &eventv1.Profile{Mflops: 100, MaxAllocationBytes: 64 << 20},
			})
			if err != nil {
				return err
			}
			return worker.Run(ctx)
		})
	}
	return url
}

func runUntilStopped(run func(context.Context) error) {
	running.Go(func() {
		if err := run(background); background.Err() == nil {
			log.Fatalf("the orchestrator or a worker has stopped: %v", err)
		}
	})
}
