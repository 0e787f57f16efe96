package policy

import (
	"crypto/ed25519"
	"errors"
	"fmt"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Recorded decisions depend on these values, so a change needs a new rules version.
const (
	// MinLateMs is the time before which no task is late. Shorter delays are usually caused by the
	// network or by a busy moment.
	MinLateMs = 2000
	// lateFactor is the multiple of the usual time after which a task is late.
	lateFactor = 3
)

// LateAfterMs returns the time after which a task is late, if similar tasks take usualMs.
func LateAfterMs(usualMs uint64) uint64 { return max(lateFactor*usualMs, MinLateMs) }

// CheckLateness returns an error unless the measurement shows a task that is late.
func CheckLateness(l *eventv1.Lateness) error {
	switch limit := LateAfterMs(uint64(l.GetUsualMs())); {
	case len(l.GetWorker()) != ed25519.PublicKeySize:
		return fmt.Errorf("lateness: worker: want %d bytes, got %d", ed25519.PublicKeySize, len(l.GetWorker()))
	case l.Groups == 0:
		return errors.New("lateness: no similar task has finished")
	case uint64(l.ElapsedMs) < limit:
		return fmt.Errorf("lateness: elapsed_ms %d: want at least %d", l.ElapsedMs, limit)
	}
	return nil
}

// BypassesStragglers reports whether the late tasks of a job are taken back or get spares. That
// excludes ringers and the referee's checks, for which no client waits or which only certain
// workers may run.
func BypassesStragglers(kind eventv1.JobKind, p *eventv1.JobPolicy) bool {
	return !p.GetWaitForStragglers() && kind != eventv1.JobKind_JOB_KIND_LITE_TEST &&
		kind != eventv1.JobKind_JOB_KIND_CHECK
}
