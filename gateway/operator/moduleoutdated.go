package operator

import (
	"bytes"
	"context"
	"encoding/hex"
	"log/slog"

	"github.com/shardy-network/orchestrator/actors/admission/link"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// oldestProgramRewriter is the first wasm.RewriterVersion whose admissions of programs stand. The modules of earlier
	// releases ignore some settings, and give wrong results if their stack overflows. Such a program is admitted again
	// when it is next sent. Its old module stays, for the work that uses it.
	oldestProgramRewriter = 10
	// firstSourceRewriter is the first version whose records distinguish programs, by their source.
	firstSourceRewriter = 6
)

// isOutdated reports whether a stored module is a program whose admission no longer stands.
func (mr *moduleRegistry) isOutdated(ctx context.Context, m *eventv1.ModuleAdmitted) (bool, error) {
	if m.Rewriter >= firstSourceRewriter {
		return m.Source != nil && m.Rewriter < oldestProgramRewriter, nil
	}
	code, err := mr.content.readWhole(ctx, &eventv1.BlobRef{Sha256: m.Name, Size: m.Size})
	return bytes.Contains(code, []byte(link.StateGlobal)), err // Every linked program exports this name.
}

// warnIfOutdated logs once that new work names an outdated program. Such work is not refused, because most programs
// never overflow their stack, and a client that knows only the module's name could not continue.
func (mr *moduleRegistry) warnIfOutdated(ctx context.Context, tenant string, m *eventv1.ModuleAdmitted) {
	if m.Rewriter >= oldestProgramRewriter {
		return
	}
	seen, _ := mr.examined.ContainsOrAdd([32]byte(m.Name), struct{}{})
	if seen {
		return
	}
	switch outdated, err := mr.isOutdated(ctx, m); {
	case err != nil:
		mr.examined.Remove([32]byte(m.Name))
	case outdated:
		slog.Warn("new work uses a program from an earlier release, in which a stack overflow can give a wrong result; "+
			"send the program again, and use its new module", "module", hex.EncodeToString(m.Name), "tenant", tenant)
	}
}
