package sandbox

import (
	"context"
	"encoding/hex"
	"log/slog"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/native"
)

// fallbacks returns the reasons why native kernels have not computed all they could of a task that has just run.
func (e *engine) fallbacks(r runRequest) native.Fallback {
	switch m := e.modules[r.module]; {
	case r.interpreter:
		return 0
	case m.adapted:
		return m.steps.Fallbacks
	case !native.IsPlan(r.shared): // Nothing else identifies an interpreter that was not adapted.
		return 0
	case e.vectors == nil:
		return native.NoVectors
	}
	return native.UnknownCode
}

type loggedFallback struct {
	log    *slog.Logger
	module [32]byte
	cause  native.Fallback
}

// loggedFallbacks belongs to the process, because a worker has a sandbox for each core.
var loggedFallbacks, _ = lru.New[loggedFallback, struct{}](4096)

// logFallbacks logs each cause once for a module.
func (s *Sandbox) logFallbacks(ctx context.Context, module [32]byte, causes native.Fallback) {
	for cause := native.Divergence; cause <= native.NoVectors; cause <<= 1 {
		if causes&cause == 0 || s.cfg.Log == nil {
			continue
		}
		key := loggedFallback{log: s.cfg.Log, module: module, cause: cause}
		if logged, _ := loggedFallbacks.ContainsOrAdd(key, struct{}{}); logged {
			continue
		}
		level := slog.LevelInfo
		if cause == native.Divergence {
			level = slog.LevelError
		}
		s.cfg.Log.Log(ctx, level, "a model cannot make full use of the native kernels, and runs more slowly",
			"module", hex.EncodeToString(module[:]), "cause", cause.String())
	}
}
