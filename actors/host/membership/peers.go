package membership

import (
	"context"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/events"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A peer holds this process's observations of another process. A zero time means that the event has
// not happened.
type peer struct {
	address    string // the sender's address of its latest heartbeat
	multiaddrs []string
	// heartbeatAt is the arrival time of the peer's latest heartbeat. mutualAt is that of the
	// latest one which confirmed that the peer receives this process's heartbeats.
	heartbeatAt, mutualAt time.Time
	broken                bool // the connection broke, and no heartbeat has arrived since
	// outage is how long the peer had been unable to reach the log, according to its latest
	// heartbeat.
	outage     time.Duration
	outageEnd  time.Time // the arrival of the first heartbeat after such an outage
	workers    uint32    // its connected workers, according to its latest heartbeat
	answers    bool      // whether it answers queries, according to its latest heartbeat
	joinReadAt time.Time // when its MemberJoined was read
	joinedAt   time.Time // when it joined, by the log's clock
	factReadAt time.Time // when the latest fact about it was read
	// reportReadAt is when the latest MemberDoubted or MemberConfirmed that the peer wrote was
	// read. Those facts list the members that it can reach.
	reportReadAt time.Time
}

// maxPeers bounds the peers that are remembered: members, and other processes that send heartbeats.
const maxPeers = 4 * cluster.MaxMembers

// peer returns the entry for a node, and creates it if necessary. The caller holds mu.
func (m *Membership) peer(node string) *peer {
	p := m.peers[node]
	if p == nil {
		p = new(peer)
		if len(m.peers) >= maxPeers { // Evict the non-member whose latest heartbeat is oldest.
			oldest := ""
			for name, x := range m.peers {
				if _, member := m.state.ByNode(name); !member &&
					(oldest == "" || x.heartbeatAt.Before(m.peers[oldest].heartbeatAt)) {
					oldest = name
				}
			}
			delete(m.peers, oldest)
		}
		m.peers[node] = p
	}
	return p
}

// apply folds a fact into the member list and records when it was read. Timeouts are measured from
// that moment, on the local clock.
func (m *Membership) apply(f events.Fact, r events.Record) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	state, err := cluster.Evolve(m.state, f)
	if err != nil {
		return err
	}
	wasMember := m.state.Has(m.me)
	m.state = state
	m.nextRev = r.Rev + 1
	now := time.Now()
	about := f.(interface{ GetWho() *eventv1.MemberId }).GetWho()
	m.peer(about.GetNode()).factReadAt = now
	by := about
	if f, ok := f.(interface{ GetBy() *eventv1.MemberId }); ok {
		by = f.GetBy()
	}
	switch f.(type) {
	case *eventv1.MemberJoined:
		p := m.peer(about.GetNode())
		p.joinReadAt = now
		p.joinedAt = r.Time
		if about.GetRun() == m.me.Number {
			m.joinedAt = now
			if m.cfg.Cluster != nil {
				m.skew = skew(m.appendedAt, r.Time, now)
			}
		}
	case *eventv1.MemberDoubted, *eventv1.MemberConfirmed:
		m.peer(by.GetNode()).reportReadAt = now
		if by.GetRun() == m.me.Number {
			m.reportedAt = now
		}
	}
	if wasMember && !state.Has(m.me) && m.cfg.Cluster != nil {
		m.prepareRejoin(now)
	}
	return nil
}

// skew returns how far the local clock is ahead of the log's, given that the log stamped a record
// with written between the local times from and to. It returns 0 if the difference is within
// maxSkew.
func skew(from, written, to time.Time) time.Duration {
	from, to = from.Round(0), to.Round(0) // Compare wall-clock readings.
	switch {
	case from.Sub(written) > maxSkew:
		return from.Sub(written)
	case written.Sub(to) > maxSkew:
		return to.Sub(written)
	}
	return 0
}

// prepareRejoin gives the process a new identity and a rejoin delay after it has been removed from
// the list. The delay doubles unless the previous membership lasted for cluster.Calm. The caller
// holds mu.
func (m *Membership) prepareRejoin(now time.Time) {
	if now.Sub(m.joinedAt) > cluster.Calm {
		m.rejoinDelay = 0
	}
	m.rejoinDelay = min(max(cluster.Return, 2*m.rejoinDelay), cluster.MaxWait)
	m.outsideSince, m.me = now, newRun(m.me.Node)
	if !m.leaving {
		m.cfg.Logger.Warn("this process was removed from the cluster; it will rejoin",
			"after_ms", m.rejoinDelay.Milliseconds())
	}
}

// Hear records a heartbeat from another process.
func (m *Membership) Hear(from string, b *clusterv1.Beat) {
	m.mu.Lock()
	defer m.mu.Unlock()
	node := b.GetWho().GetNode()
	if node == "" || node == m.me.Node {
		return
	}
	// Ignore a sender that has a member's name but is an earlier incarnation of it, or another
	// process.
	if x, member := m.state.ByNode(node); member && x.Number != b.Who.Run {
		return
	}
	now := time.Now()
	p := m.peer(node)
	p.address = from
	p.multiaddrs = b.Addresses
	p.heartbeatAt = now
	p.broken = false
	if p.outage > 0 && b.LogAwayMs == 0 {
		p.outageEnd = now
	}
	p.outage = time.Duration(min(b.LogAwayMs, 1<<40)) * time.Millisecond
	p.workers = b.Workers
	p.answers = b.AnswersQueries
	if slices.Contains(b.Hears, m.me.Node) {
		p.mutualAt = now
	}
}

// Peer describes another process as this one observes it.
type Peer struct {
	Address string // the sender's address of its latest heartbeat
	Heard   bool   // heartbeats have recently passed in both directions
	Workers uint32
	Since   time.Time // when it joined, by the log's clock
	// LogUnavailable is how long it had been unable to reach the log at its latest heartbeat, or
	// zero.
	LogUnavailable time.Duration
	// AnswersQueries is whether it answers host.Host.QueryAt.
	AnswersQueries bool
}

// Peers returns the known processes by node name.
func (m *Membership) Peers() map[string]Peer {
	m.mu.Lock()
	defer m.mu.Unlock()
	peers := make(map[string]Peer, len(m.peers))
	for node, p := range m.peers {
		peers[node] = Peer{
			Address:        p.address,
			Heard:          !p.broken && time.Since(p.mutualAt) < cluster.Silence,
			Workers:        p.workers,
			Since:          p.joinedAt,
			LogUnavailable: p.outage,
			AnswersQueries: p.answers,
		}
	}
	return peers
}

// Broke records that the connection to the process with the given address has broken.
func (m *Membership) Broke(address string) {
	m.mu.Lock()
	for _, x := range m.state.Members {
		if p := m.peers[x.Node]; x.Seat.GetPeerId() == address && p != nil {
			p.broken = true
		}
	}
	m.mu.Unlock()
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// sendHeartbeats periodically sends a heartbeat to the other processes, until ctx is done.
func (m *Membership) sendHeartbeats(ctx context.Context) {
	if m.cfg.Cluster == nil {
		return
	}
	tick := time.NewTicker(cluster.Beat)
	defer tick.Stop()
	for {
		m.broadcastHeartbeat()
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (m *Membership) broadcastHeartbeat() {
	type listener struct {
		address    string
		multiaddrs []string
	}
	c, now := m.cfg.Cluster, time.Now()
	workers := c.Workers()
	m.mu.Lock()
	b := &clusterv1.Beat{Who: m.me.Wire(), Workers: workers, Addresses: c.Seat.Addresses, AnswersQueries: !c.Seat.Lean}
	if !m.outageStart.IsZero() {
		b.LogAwayMs = uint64(now.Sub(m.outageStart).Milliseconds()) + 1
	}
	listeners := map[string]listener{}
	for node, p := range m.peers {
		if now.Sub(p.heartbeatAt) < cluster.Silence {
			b.Hears = append(b.Hears, node)
		}
		if now.Sub(p.heartbeatAt) < cluster.Cut {
			listeners[p.address] = listener{address: p.address, multiaddrs: p.multiaddrs}
		}
	}
	for _, x := range m.state.Members {
		if x.Run != m.me && x.Seat.GetPeerId() != "" {
			listeners[x.Seat.PeerId] = listener{address: x.Seat.PeerId, multiaddrs: x.Seat.Addresses}
		}
	}
	m.mu.Unlock()
	slices.Sort(b.Hears)
	for _, l := range listeners {
		c.Say(l.address, l.multiaddrs, b)
	}
}

// neverMs is the age, in milliseconds, that is reported for an event that has not happened.
const neverMs = 1 << 40

// watchCommand returns the WatchMembers command with this process's observations, or nil if the
// process has left permanently.
func (m *Membership) watchCommand() *eventv1.Command {
	works := m.cfg.Cluster == nil || m.cfg.Cluster.Workers() > 0
	m.mu.Lock()
	defer m.mu.Unlock()
	member := m.state.Has(m.me)
	if m.leaving && !member {
		return nil
	}
	now := time.Now()
	ms := func(since time.Time) uint64 {
		if since.IsZero() {
			return neverMs
		}
		return uint64(now.Sub(since).Milliseconds())
	}
	w := &eventv1.WatchMembers{
		Me:        m.me.Wire(),
		AwakeMs:   ms(m.resumedAt),
		LogBackMs: ms(m.outageEnd),
		ToldMs:    ms(m.reportedAt),
		OutsideMs: ms(m.outsideSince),
		WaitMs:    uint64(m.rejoinDelay.Milliseconds()),
		Works:     works,
	}
	if !member {
		w.Seat = m.joinFact()
	}
	for _, x := range m.state.Members {
		if x.Run == m.me {
			continue
		}
		p := m.peer(x.Node)
		since := time.Time{}
		// The time without heartbeats is counted from when the later of the two processes joined,
		// so that a new member gets the full timeout.
		if member {
			since = later(p.joinReadAt, m.joinedAt)
		}
		w.Works = w.Works || p.workers > 0 && now.Sub(p.mutualAt) < cluster.Silence
		w.Members = append(w.Members, &eventv1.SensedMember{
			Node: x.Node, SilentMs: ms(later(p.heartbeatAt, since)), CutMs: ms(later(p.mutualAt, since)), Broken: p.broken,
			LogAwayMs: uint64(m.ownOutage(p, now).Milliseconds()), ReadMs: ms(p.factReadAt), ToldMs: ms(p.reportReadAt),
		})
	}
	slices.SortFunc(w.Members, func(a, b *eventv1.SensedMember) int {
		if a.Node < b.Node {
			return -1
		}
		return 1
	})
	return &eventv1.Command{Kind: &eventv1.Command_WatchMembers{WatchMembers: w}}
}

func (m *Membership) joinFact() *eventv1.MemberJoined {
	s := &eventv1.MemberJoined{Who: m.me.Wire(), Rules: actors.Rules}
	if c := m.cfg.Cluster; c != nil {
		s.PeerId = c.Seat.PeerId
		s.Addresses = c.Seat.Addresses
		s.ApiUrl = c.Seat.ApiUrl
		s.Ledger = c.Seat.Ledger
		s.Lean = c.Seat.Lean
	}
	return s
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
