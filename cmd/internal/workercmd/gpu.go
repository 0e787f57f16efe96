package workercmd

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/agent/gpu"
	"github.com/shardy-network/orchestrator/gateway/agent/limits"
	"github.com/shardy-network/orchestrator/gateway/browser/jointab"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// checkBrowser returns an error if --gpu browser is set but no browser is installed or it cannot
// run sandboxed.
func (f *workerFlags) checkBrowser() error {
	if f.gpu != cmdline.Browser {
		return nil
	}
	if err := jointab.Sandboxed(); err != nil {
		return cmdline.Usage(fmt.Errorf("--gpu browser: %w", err))
	}
	_, err := jointab.Find()
	return err
}

// openGPU opens the GPU through the native library that --gpu names, if any, and adds it to cfg.
func (f *workerFlags) openGPU(ctx context.Context, cfg *agent.Config) (closeGPU func(), err error) {
	if f.gpu == "" || f.gpu == cmdline.Browser {
		return func() {}, nil
	}
	device, err := gpu.Open(ctx, gpu.Config{Library: f.gpu})
	if err != nil {
		return nil, fmt.Errorf("--gpu: %w", err)
	}
	cfg.Log.Info("using GPU", "name", device.Name.String())
	cfg.Card = device
	cfg.Profile.Gpu = &eventv1.Gpu{
		Vendor:       device.Name.Vendor,
		Architecture: device.Name.Architecture,
		Description:  device.Name.Description,
	}
	return device.Close, nil
}

// startBrowser runs a headless browser as an additional worker if --gpu browser is set. It restarts the browser after
// a failure, with backoff, until ctx ends or stop is called. stop waits for the browser to drain and exit.
func (f *workerFlags) startBrowser(ctx context.Context, log *slog.Logger, g *limits.Governor) (stop func(), err error) {
	if f.gpu != cmdline.Browser {
		return func() {}, nil
	}
	profile, err := filepath.Abs(f.keyFile + ".browser")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for pause := time.Second; ctx.Err() == nil; pause = min(2*pause, time.Minute) {
			begun := time.Now()
			err := f.runUnlessPaused(ctx, g, jointab.Config{
				Server:     f.servers[0],
				Profile:    profile,
				Drain:      f.drain,
				Log:        log,
				Invitation: f.invitation,
			})
			if err == nil {
				pause = time.Second
				continue
			}
			if time.Since(begun) > time.Minute {
				pause = time.Second
			}
			log.Warn("browser failed; restarting it", "error", err, "again_in", pause)
			_ = ctxtime.Sleep(ctx, pause) // the loop condition checks ctx
		}
	})
	return func() {
		cancel()
		running.Wait()
	}, nil
}

// runUnlessPaused waits until the worker is not paused, and runs the browser until it is. A browser cannot be
// suspended without missing its deadlines, so it drains and exits.
// It also exits when the payout address changes.
func (f *workerFlags) runUnlessPaused(ctx context.Context, g *limits.Governor, cfg jointab.Config) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	await := func(reached func(limits.Report) bool) {
		for ctx.Err() == nil && !reached(g.Report()) {
			_ = ctxtime.Sleep(ctx, time.Second) // The loop condition checks ctx.
		}
	}
	await(func(r limits.Report) bool { return len(r.Paused) == 0 })
	if ctx.Err() != nil {
		return nil
	}
	payout := g.Report().Settings.Payout
	cfg.Storage = f.payment.browserStorage(payout)
	go func() {
		await(func(r limits.Report) bool { return len(r.Paused) > 0 || r.Settings.Payout != payout })
		cancel()
	}()
	return jointab.Run(ctx, cfg)
}
