package main

import (
	"context"
	"crypto/ed25519"
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/collector"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// native is a runner that returns the module's output without running the module.
type native struct {
	hold time.Duration // how long each task takes
}

// Load accepts any module.
func (r native) Load(context.Context, [32]byte, []byte) error { return nil }

var errChallenge = errors.New("the native runner cannot run benchmarks: the worker should have been enrolled")

func (r native) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	if t.Job == "" {
		return agent.Result{}, errChallenge
	}
	if r.hold > 0 {
		if err := ctxtime.Sleep(ctx, r.hold); err != nil {
			return agent.Result{}, err
		}
	}
	return agent.Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: headFuel, Output: t.Input[:headSize]}, nil
}

// agentSize holds the number of tasks that a worker runs concurrently (runners), and the number of
// tasks that it requests for each runner (prefetch).
type agentSize struct{ runners, prefetch int }

// newAgent creates one of the run's workers.
func newAgent(cfg config, index int, owner ed25519.PrivateKey, size agentSize, admitted func()) (*agent.Agent, error) {
	addrs := strings.Split(cfg.addr, ",")
	return agent.New(agent.Config{
		Server: "http://" + addrs[index%len(addrs)], Key: keyOf(cfg.run, cfg.id, index), OwnerKey: owner, Profile: claim(),
		Runner: native{cfg.hold}, Runners: size.runners, Prefetch: size.prefetch,
		Unsigned: !cfg.attest, MaxBackoff: 2 * time.Second, DrainTimeout: time.Second,
		OnSession: func(uint32) { admitted() },
		Log:       slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelInfo})),
	})
}

// work runs a worker child process. Its connections share an owner key, so they form one identity
// group and never compute both replicas of a job.
func work(ctx context.Context, cfg config) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	owner := keyOf(cfg.run, cfg.id, ownerIndex)
	var alive sync.WaitGroup
	alive.Go(func() { collector.Pace(ctx, collector.WorkerFloor) }) // Pace garbage collection like `shardy worker`.
	for i := range cfg.agents {
		alive.Go(func() {
			for ctx.Err() == nil {
				if err := runSession(ctx, cfg, i, owner); err != nil {
					slog.Error("the worker has stopped", "error", err)
					return
				}
			}
		})
	}
	serveAs("", func(string) string { return "ok" })
	cancel()
	alive.Wait()
	return nil
}

// runSession runs a worker until ctx is done, or in mode history for about -session.
func runSession(ctx context.Context, cfg config, index int, owner ed25519.PrivateKey) error {
	a, err := newAgent(cfg, index, owner, agentSize{runners: 32, prefetch: 8}, func() {})
	if err != nil {
		return err
	}
	if cfg.mode == "history" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cfg.history.session/2+rand.N(cfg.history.session))
		defer cancel()
	}
	err = a.Run(ctx)
	if ctx.Err() != nil {
		return nil
	}
	return err
}
