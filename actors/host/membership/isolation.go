package membership

import (
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/actors/cluster"
)

// The errors that Isolation returns.
var (
	errNoMember = errors.New("this process is not a member of its cluster")
	errNoLog    = errors.New("this process cannot reach the event log, but other members can")
	errCutOff   = errors.New("this process can reach neither the event log nor the other members")
)

// outageDetectionTime is how long a process may take to notice that the log is unavailable, with a
// margin for latency.
const outageDetectionTime = pollInterval + logTimeout + pollInterval

// reconnectTime is how much longer than this process a peer may take to reach the log again after an
// outage that both have seen, or after an election in the log's cluster.
const reconnectTime = 10 * time.Second

// A replicatedLog is a log on a cluster that elects a leader.
type replicatedLog interface {
	// LeaderChangedAt returns when this process last learnt of a new leader, or the zero time.
	LeaderChangedAt() time.Time
}

// lastElection returns the zero time if the log has had no election. A short election is no outage for
// the process that finds the new leader first, so it must be considered separately.
func (m *Membership) lastElection() time.Time {
	if log, ok := m.cfg.Log.(replicatedLog); ok {
		return log.LeaderChangedAt()
	}
	return time.Time{}
}

// ownOutage returns the part of a peer's current outage of the log that counts against the peer. The
// caller holds mu.
func (m *Membership) ownOutage(p *peer, now time.Time) time.Duration {
	reconnectedAt := m.lastElection()
	start := p.heartbeatAt.Add(-p.outage)
	if !m.lastOutage.IsZero() && !start.Before(m.lastOutage.Add(-outageDetectionTime)) && !start.After(m.outageEnd) {
		reconnectedAt = later(reconnectedAt, m.outageEnd)
	}
	if reconnectedAt.IsZero() {
		return p.outage
	}
	return min(p.outage, max(now.Sub(reconnectedAt)-reconnectTime, 0))
}

// LogUnavailable returns how long this process has been unable to reach the log, or zero. The log
// is probed four times a second, so an outage is noticed within 1.25 seconds even when the process
// is idle.
func (m *Membership) LogUnavailable() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.outageStart.IsZero() {
		return 0
	}
	return max(time.Since(m.outageStart), time.Millisecond)
}

// Isolation returns an error that says why this process cannot work while other members may be able
// to, or nil if it is not isolated. An outage of the log that affects all members isolates none of
// them.
func (m *Membership) Isolation() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.state.Has(m.me) && !m.leaving {
		return errNoMember
	}
	if m.outageStart.IsZero() {
		return nil
	}
	others, reachable := 0, 0
	for _, x := range m.state.Members {
		if x.Run == m.me {
			continue
		}
		others++
		p := m.peer(x.Node)
		if time.Since(p.heartbeatAt) >= cluster.Silence {
			continue
		}
		reachable++
		// After an election or a common outage, the peer waits for this process (see ownOutage).
		reconnectedAt := m.lastElection()
		if p.outageEnd.After(m.outageStart) {
			reconnectedAt = later(reconnectedAt, p.outageEnd)
		}
		if !reconnectedAt.IsZero() && time.Since(reconnectedAt) < reconnectTime {
			continue
		}
		// The peer's access to the log proves isolation only if a probe has failed since the peer's own
		// outage ended, and the peer has had time to notice a new one.
		if p.outage == 0 && m.failedProbeAt.After(p.outageEnd) && p.heartbeatAt.Sub(m.outageStart) >= outageDetectionTime {
			return errNoLog
		}
	}
	if others > 0 && reachable == 0 && time.Since(m.outageStart) >= outageDetectionTime {
		return errCutOff
	}
	return nil
}
