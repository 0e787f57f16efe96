package operator

import (
	"context"
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These are values of wasm.RewriterVersion.
const (
	// firstProgramRewriter is the first version that admits programs.
	firstProgramRewriter = 2
	// firstSourceRewriter is the first version whose records distinguish programs, by their source.
	firstSourceRewriter = 6
	// firstStackRewriter is the first version that checks the stacks of programs.
	firstStackRewriter = 9
	// oldestProgramRewriter is the first version whose admissions of programs stand. The modules of earlier releases ignore
	// some settings. Such a program is admitted again when it is next sent. Its old module stays, for the work that uses it.
	oldestProgramRewriter = 10
)

// legacyModules examines the code of modules that earlier releases have admitted.
type legacyModules struct {
	content  *contentStore
	examined *lru.Cache[[32]byte, link.Legacy]
	reading  sync.Mutex // keeps the jobs of a batch from reading the same module at once
}

func newLegacyModules(content *contentStore) *legacyModules {
	return &legacyModules{content: content, examined: newLRU[[32]byte, link.Legacy](maxStoredModules)}
}

// isOutdated reports whether a stored module is a program whose admission no longer stands.
func (lm *legacyModules) isOutdated(ctx context.Context, m *eventv1.ModuleAdmitted) (bool, error) {
	if m.Rewriter >= firstSourceRewriter {
		cannotBeSaved := m.Resumable && m.Rewriter < framing.PauseRewriter
		return m.Source != nil && (m.Rewriter < oldestProgramRewriter || cannotBeSaved), nil
	}
	legacy, err := lm.examine(ctx, m)
	return legacy.Program, err
}

// checkStack refuses a stored program that can give a wrong result by overflowing its stack. Other outdated programs
// keep working, because a client may know only the name of their module.
func (lm *legacyModules) checkStack(ctx context.Context, m *eventv1.ModuleAdmitted) error {
	if m.Rewriter >= firstStackRewriter {
		return nil
	}
	legacy, err := lm.examine(ctx, m)
	if legacy.UnsafeStack {
		return errUnsafeStack
	}
	return err
}

func (lm *legacyModules) examine(ctx context.Context, m *eventv1.ModuleAdmitted) (link.Legacy, error) {
	if m.Rewriter < firstProgramRewriter || m.Rewriter >= firstSourceRewriter && m.Source == nil {
		return link.Legacy{}, nil
	}
	name := [32]byte(m.Name)
	if legacy, known := lm.examined.Get(name); known {
		return legacy, nil
	}
	lm.reading.Lock()
	defer lm.reading.Unlock()
	if legacy, known := lm.examined.Get(name); known {
		return legacy, nil
	}
	code, err := lm.content.readWhole(ctx, &eventv1.BlobRef{Sha256: m.Name, Size: m.Size})
	if err != nil {
		return link.Legacy{}, err
	}
	legacy, err := link.ExamineLegacy(code)
	if err == nil {
		lm.examined.Add(name, legacy)
	}
	return legacy, err
}
