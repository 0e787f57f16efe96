package agent

import (
	"context"
	"crypto/ed25519"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
	"github.com/shardy-network/orchestrator/gateway/ownrecord"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// The time between two requests for the record doubles, because a faulty machine usually shows in its first results.
const (
	minRecordInterval = 10 * time.Second
	maxRecordInterval = 15 * time.Minute
)

// health holds the problems that the worker's owner should know of. It is safe for concurrent use.
type health struct {
	mu          sync.Mutex // guards all fields
	standing    sharing.Standing
	reason      string
	record      ownrecord.Record
	lastError   string
	lastErrorAt time.Time
}

func (h *health) setStanding(standing sharing.Standing, reason string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.standing = standing
	h.reason = phrase.Clip(reason, maxShownDescription)
}

// setError replaces the last error. A nil error clears it.
func (h *health) setError(err error) {
	if IsBan(err) {
		h.setStanding(sharing.Banned, err.Error())
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastError = ""
	h.lastErrorAt = time.Time{}
	if err != nil {
		h.lastError = phrase.Clip(err.Error(), maxShownDescription)
		h.lastErrorAt = time.Now()
	}
}

// setRecord reports whether the record has more contradicted results than the last one.
func (h *health) setRecord(r ownrecord.Record) (worse bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	worse = r.Contradicted > h.record.Contradicted
	h.record = r
	return worse
}

func (h *health) describe(s *sharing.Status) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.Standing = h.standing
	s.StandingReason = h.reason
	s.Agreed = h.record.Agreed
	s.Contradicted = h.record.Contradicted
	s.LastError = h.lastError
	s.LastErrorAt = h.lastErrorAt
}

// IsBan reports whether an error of [Agent.Run] means that the operator has banned the worker.
func IsBan(err error) bool {
	if rejected, ok := errors.AsType[*RejectedError](err); ok {
		return rejected.Reason == eventv1.RejectionReason_REJECTION_REASON_BANNED
	}
	code, _ := wire.CodeOf(err)
	return code == workerv1.ErrorCode_ERROR_CODE_BANNED
}

// noteDrain records the standing that a Drain message implies. Only its reason tells a quarantine from other drains.
func (a *Agent) noteDrain(m *workerv1.Drain) {
	a.cfg.Log.Info("the orchestrator asked this worker to drain", "reason", m.GetReason())
	switch {
	case strings.HasPrefix(m.GetReason(), "quarantined "):
		a.health.setStanding(sharing.Quarantined, m.GetReason())
		select {
		case a.recordDue <- struct{}{}:
		default:
		}
	case len(m.GetDoors()) == 0: // Otherwise the worker only moves to another gateway.
		a.health.setStanding(sharing.Drained, m.GetReason())
	}
}

// followRecord fetches the worker's record now and then while it is connected, until ctx ends.
func (a *Agent) followRecord(ctx context.Context) {
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-a.recordDue:
			n = -1 // More verdicts are about to follow.
		case <-time.After(ctxtime.Jitter(ctxtime.Backoff(minRecordInterval, maxRecordInterval, n))):
		}
		if s := a.tasks.currentSession(); s != nil && len(s.serverKey) == ed25519.PublicKeySize {
			a.fetchRecord(ctx, s.serverKey)
		}
	}
}

func (a *Agent) fetchRecord(ctx context.Context, operator ed25519.PublicKey) {
	ctx, cancel := context.WithTimeout(ctx, a.cfg.HandshakeTimeout)
	defer cancel()
	r, err := ownrecord.FetchVia(ctx, a.blobs.routes, a.gateways.current().base, operator, a.key)
	if err != nil {
		a.cfg.Log.Debug("cannot fetch the worker's record", "error", err)
	} else if a.health.setRecord(r) {
		a.cfg.Log.Warn("results of this machine were found to be wrong; check its memory, cooling and overclocking",
			"contradicted", r.Contradicted, "agreed", r.Agreed)
	}
}
