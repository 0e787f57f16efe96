package workercmd

import (
	"crypto/ed25519"
	"encoding/hex"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/shardy-network/orchestrator/gateway/agent/operators"
	"github.com/shardy-network/orchestrator/gateway/agent/saves"
)

// Saved tasks lie in CACHE/saves/WORKER/OPERATOR, because several workers may share a cache.
const savesDir = "saves"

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

// sweepSaves removes the saves that have expired, and those of operators that the worker no longer has. A worker that
// looks for operators may still find any of them. The caller holds mu.
func (s *agentSet) sweepSaves(named []*operators.Operator) {
	own := s.ownSaves()
	if own == "" {
		return
	}
	saves.Sweep(filepath.Dir(own))
	if s.operators.Discovery != nil {
		return
	}
	inUse := slices.AppendSeq(slices.Clone(named), maps.Keys(s.serving))
	entries, _ := os.ReadDir(own)
	for _, e := range entries {
		if !slices.ContainsFunc(inUse, func(o *operators.Operator) bool { return o.DirName() == e.Name() }) {
			_ = os.RemoveAll(filepath.Join(own, e.Name())) // Otherwise they expire.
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
