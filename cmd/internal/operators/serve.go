package operators

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"sync"
)

// Config describes the operators of a worker.
type Config struct {
	Named     []*Operator
	Discovery *Discovery // nil unless the worker looks for further operators
	// Serve works for one operator until ctx ends or the operator refuses the worker for good. It MUST use checkKey,
	// which may be nil, as agent.Config.CheckServerKey. Calls are concurrent.
	Serve func(ctx context.Context, o *Operator, checkKey func(ed25519.PublicKey) error) error
	Log   *slog.Logger
}

// Several reports whether the worker may serve more than one operator.
func (c Config) Several() bool { return len(c.Named) > 1 || c.Discovery != nil }

// Run serves the operators until ctx ends. Without discovery, it returns an error when all have refused the worker.
func Run(ctx context.Context, cfg Config) error {
	if !cfg.Several() && cfg.Named[0].Key == nil {
		return cfg.Serve(ctx, cfg.Named[0], nil)
	}
	g := &group{Config: cfg, keys: newKeyTable(ctx, cfg.Named)}
	defer g.keys.settle()
	refusals := make([]error, len(cfg.Named))
	for i, o := range cfg.Named {
		g.running.Go(func() { refusals[i] = g.serve(ctx, o) })
	}
	if cfg.Discovery != nil {
		newFollower(g).run(ctx)
	}
	g.running.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return errors.Join(refusals...)
}

// A group is the state of one call of Run.
type group struct {
	Config
	keys    *keyTable
	running sync.WaitGroup // the calls of serve
}

// serve logs a refusal at once, because the worker may continue for a long time.
func (g *group) serve(ctx context.Context, o *Operator) error {
	err := g.Serve(ctx, o, func(key ed25519.PublicKey) error { return g.keys.check(o, key) })
	if err == nil {
		return nil
	}
	g.Log.Error("stopped working for an operator", "server", o.Servers[0], "cause", err)
	return fmt.Errorf("%s: %w", o.Servers[0], err)
}
