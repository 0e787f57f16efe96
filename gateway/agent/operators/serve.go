package operators

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"
)

// Config describes the operators of a worker.
type Config struct {
	Named     []*Operator // at the start; see Group.Update
	Discovery *Discovery  // nil unless the worker looks for further operators
	KnownKeys KnownKeys
	// Serve works for one operator until ctx ends or the operator refuses the worker for good. It MUST use checkKey
	// as agent.Config.CheckServerKey. Calls are concurrent.
	Serve func(ctx context.Context, o *Operator, checkKey func(ed25519.PublicKey) error) error
	// Objects reports whether the worker takes no tasks from a discovered operator because of its pay.
	Objects func(*Operator) bool
	Log     *slog.Logger
}

// Several reports whether the worker may serve more than one operator.
func (c Config) Several() bool { return len(c.Named) > 1 || c.Discovery != nil }

// A Group starts and stops the work for a worker's operators. It is safe for concurrent use.
type Group struct {
	cfg     Config
	changed chan struct{} // has capacity 1; asks Run to reconcile
	keys    *keyTable     // set by Run
	running sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	named    []*Operator
	found    []*Operator // the candidates of the last search, best first
	capacity int
	served   map[*Operator]context.CancelFunc // includes those that are finishing their tasks
	refusals map[*Operator]refusal
}

type refusal struct {
	err error
	at  time.Time
}

// NewGroup returns a group that serves nobody until Run is called.
func NewGroup(cfg Config) *Group {
	return &Group{
		cfg:      cfg,
		changed:  make(chan struct{}, 1),
		named:    cfg.Named,
		capacity: MaxNamed + MaxDiscovered,
		served:   map[*Operator]context.CancelFunc{},
		refusals: map[*Operator]refusal{},
	}
}

// Update replaces the named operators, and sets the number of operators that fit into the worker's memory. The work
// for an unchanged operator continues.
func (g *Group) Update(named []*Operator, capacity int) {
	named = slices.Clone(named)
	g.change(func() {
		for i, o := range named {
			if old := slices.IndexFunc(g.named, o.equal); old >= 0 {
				named[i] = g.named[old] // Keys and refusals belong to the pointer.
			}
		}
		g.named = named
		g.capacity = capacity
	})
}

func (g *Group) change(edit func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	edit()
	select {
	case g.changed <- struct{}{}:
	default:
	}
}

// Named returns the named operators. The caller MUST NOT modify them.
func (g *Group) Named() []*Operator {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.named
}

// Unserved returns the reasons for which the worker leaves out named operators, by their addresses.
func (g *Group) Unserved() map[string]string {
	g.mu.Lock()
	defer g.mu.Unlock()
	reasons := map[string]string{}
	wanted := g.wanted()
	for _, o := range g.named {
		if r, ok := g.refusals[o]; ok {
			reasons[o.Servers[0]] = r.err.Error()
		} else if !slices.Contains(wanted, o) {
			reasons[o.Servers[0]] = "total-memory is too small for another operator; raise it, or lower memory"
		}
	}
	return reasons
}

// Run serves the operators until ctx ends. Without discovery, it returns their joined errors when all have refused the
// worker. Call it only once.
func (g *Group) Run(ctx context.Context) error {
	g.keys = newKeyTable(ctx, g.cfg.KnownKeys, g.cfg.Log)
	defer g.running.Wait()
	defer g.keys.settle()
	if g.cfg.Discovery != nil {
		g.running.Go(func() { newFollower(g).run(ctx) })
	}
	for ctx.Err() == nil {
		if err := g.reconcile(ctx); err != nil {
			return err
		}
		select {
		case <-g.changed:
		case <-ctx.Done():
		}
	}
	return nil
}

// wanted returns as many operators as fit, the named ones first. The caller holds mu.
func (g *Group) wanted() []*Operator {
	wanted := slices.DeleteFunc(slices.Clone(g.named), g.hasRefused)
	named := len(wanted)
	for _, o := range g.found {
		if len(wanted)-named < g.cfg.Discovery.Limit && !g.hasRefused(o) && !slices.ContainsFunc(g.named, o.Same) {
			wanted = append(wanted, o)
		}
	}
	return wanted[:min(len(wanted), g.capacity)]
}

// hasRefused identifies a discovered operator by its key, because anybody can announce another's address.
func (g *Group) hasRefused(o *Operator) bool {
	for other := range g.refusals {
		if other == o || o.Discovered && o.Key.Equal(other.Key) {
			return true
		}
	}
	return false
}

// reconcile serves the wanted operators, and stops the work for all others. It returns an error if Run must end.
func (g *Group) reconcile(ctx context.Context) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.refusals, func(o *Operator, r refusal) bool {
		if o.Discovered {
			return time.Since(r.at) > retryRefusal
		}
		return !slices.Contains(g.named, o)
	})
	served := slices.Collect(maps.Keys(g.served))
	g.keys.update(g.named, served, g.cfg.Discovery != nil)
	wanted := g.wanted()
	leaving := false
	for o, stop := range g.served {
		if !slices.ContainsFunc(wanted, o.equal) {
			stop()
			leaving = true
		}
	}
	if leaving { // A new operator may need the memory or the key of the old one.
		return nil
	}
	for _, o := range wanted {
		if !slices.ContainsFunc(served, o.equal) && (!o.Discovered || g.keys.claim(o)) {
			g.start(ctx, o)
		}
	}
	if len(wanted) > 0 || g.cfg.Discovery != nil {
		return nil
	}
	var refusals []error
	for _, o := range g.named {
		refusals = append(refusals, fmt.Errorf("%s: %w", o.Servers[0], g.refusals[o].err))
	}
	return errors.Join(refusals...)
}

// start begins the work for an operator. The caller holds mu.
func (g *Group) start(ctx context.Context, o *Operator) {
	own, stop := context.WithCancel(ctx)
	g.served[o] = stop
	g.running.Go(func() {
		defer stop()
		log := g.cfg.Log.With("server", o.Servers[0])
		if o.Discovered {
			log.Info("found an operator", "key", hex.EncodeToString(o.Key))
		}
		err := g.cfg.Serve(own, o, func(key ed25519.PublicKey) error { return g.keys.check(o, key) })
		if err != nil { // The worker may continue for a long time.
			log.Error("stopped working for an operator", "cause", err)
		} else if ctx.Err() == nil {
			log.Info("left an operator")
		}
		g.change(func() {
			delete(g.served, o)
			if err != nil {
				g.refusals[o] = refusal{err: err, at: time.Now()}
			}
		})
	})
}
