package openwork

import (
	"context"
	"fmt"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/saved"
)

// This file serves a process that does not follow the facts of all jobs.

// Export returns the state for [Work.Import] in another process of the same log, or nil if there is none yet.
func (w *Work) Export() ([]byte, error) { return w.file.Export() }

// Import replaces the state with an exported one, unless that is older. It MUST NOT run at the same time as Apply.
func (w *Work) Import(ctx context.Context, exported []byte) error {
	anchor, body, err := w.file.Import(ctx, exported)
	if err != nil {
		return fmt.Errorf("open work: %w", err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if anchor.Pos <= w.at {
		return nil
	}
	if err := w.decode(body); err != nil {
		w.clear() // The projection is rebuilt from the log, as after the loss of its checkpoint.
		return fmt.Errorf("open work: %w", err)
	}
	w.anchor = anchor
	w.at = anchor.Pos
	w.file.Changed(1)
	return nil
}

// globalFilter matches the facts that the result of [Work.Global] needs.
var globalFilter = events.Filter{Types: []string{
	"WorkerBanned", "WorkerReinstated", "ReliabilityChanged", "RefereeDecided", "ModuleAdmitted", "PoolCreated",
}}

// Global returns a second projection that continues from the present state, but has no jobs and no pipelines. It
// tracks the modules, the pools and the workers, whose facts are few. It has no checkpoint.
func (w *Work) Global() *Work {
	g := &Work{global: true, log: w.log}
	g.file = saved.NewSnapshot(saved.Config{Format: checkpointFormat, Base: BaseName, Log: w.log}, 0, g.encode)
	g.clear()
	w.mu.RLock()
	defer w.mu.RUnlock()
	g.at = w.at
	g.modules.addAll(&w.modules)
	g.pools.addAll(&w.pools)
	g.banned.addAll(&w.banned)
	g.caught.addAll(&w.caught)
	g.refuted.addAll(&w.refuted)
	return g
}

// addAll adds the rows of another table, in their order.
func (t *table[T]) addAll(from *table[T]) {
	from.oldest(func(id string, at uint64, v T) bool {
		t.add(id, at, v)
		return true
	})
}
