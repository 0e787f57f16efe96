package workercmd

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/agent/operators"
	"github.com/shardy-network/orchestrator/gateway/agent/saves"
)

// Saved tasks lie in CACHE/saves/WORKER/OPERATOR, because several workers may share a cache.
const savesDir = "saves"

const (
	sweepInterval = 10 * time.Minute
	// unservedAge is longer than any slot waits for its worker.
	unservedAge = 25 * time.Hour
)

// ownSaves returns the directory for this worker's saves, or "" if it has no cache.
func (s *agentSet) ownSaves() string {
	if s.template.CacheDir == "" {
		return ""
	}
	const nameBytes = 16
	public := s.template.Key.Public().(ed25519.PublicKey)
	return filepath.Join(s.template.CacheDir, savesDir, hex.EncodeToString(public[:nameBytes]))
}

// saveDir returns the directory for an operator's saved tasks, or "" if there is none.
func (s *agentSet) saveDir(o *operators.Operator) string {
	if s.ownSaves() == "" {
		return ""
	}
	return filepath.Join(s.ownSaves(), o.DirName())
}

// unservedSaves returns the directories of this worker's saves that no agent uses. Those of named operators come first.
func (s *agentSet) unservedSaves() (dirs []string) {
	own := s.ownSaves()
	if own == "" {
		return nil
	}
	named := s.group.Named()
	entries, _ := os.ReadDir(own)
	s.mu.Lock()
	defer s.mu.Unlock()
	served := slices.Collect(maps.Keys(s.serving))
	for _, e := range entries {
		has := func(o *operators.Operator) bool { return o.DirName() == e.Name() }
		switch dir := filepath.Join(own, e.Name()); {
		case slices.ContainsFunc(served, has):
		case slices.ContainsFunc(named, has):
			dirs = slices.Insert(dirs, 0, dir)
		default:
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// trimSaves keeps the saves of as many operators without an agent as have a part of cache-size.
func (s *agentSet) trimSaves(spareParts int) {
	dirs := s.unservedSaves()
	for _, dir := range dirs[min(max(spareParts, 0), len(dirs)):] {
		_ = os.RemoveAll(dir) // Otherwise they expire.
	}
}

// sweepSaves removes the saves that nobody continues, until ctx ends. A worker may have been started with a wrong
// address or another key, so they do not go at once.
func (s *agentSet) sweepSaves(ctx context.Context) {
	for s.ownSaves() != "" && ctxtime.Sleep(ctx, sweepInterval) == nil {
		saves.Sweep(filepath.Dir(s.ownSaves()), saves.MaxAge)
		for _, dir := range s.unservedSaves() {
			saves.Sweep(dir, unservedAge)
		}
	}
}

// hasLeft reports whether the work for an operator has ended although the worker continues.
func (s *agentSet) hasLeft(o *operators.Operator) bool {
	select {
	case <-s.stopping:
		return false
	default:
		return !slices.ContainsFunc(s.group.Named(), func(named *operators.Operator) bool { return named.DirName() == o.DirName() })
	}
}
