package kurrent

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/gossip"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

const (
	gossipInterval = 250 * time.Millisecond // between two questions to the same node
	gossipAttempts = 5                      // limits the calls for one question
	viewLifetime   = time.Second            // how long the answer of a node that falls silent counts
	maxNodes       = 32                     // limits the addresses that are learnt from gossip
)

// leaderTracker chooses the node that receives all calls of a Log.
//
// It asks every known node for its gossip all the time, each in a goroutine of its own. A leader
// that is frozen or cut off gives no sign on its connections, so only the other nodes can reveal it,
// and no call has to fail first. The tracker leaves a node only for a better one: a slow leader is
// therefore never abandoned.
type leaderTracker struct {
	dialer *dialer
	log    *slog.Logger
	ctx    context.Context // the lifetime of the Log
	moved  func()          // called without mu after current has changed
	work   sync.WaitGroup

	mu      sync.Mutex // guards the following fields
	current string     // empty until a leader has been discovered
	// trusted and elected are the latest results of clusterViews.leader and clusterViews.elected.
	trusted, elected string
	electedAt        time.Time // when either last changed from one node to another
	nodes            map[string]*nodeReport
	// single is set while the only known node is a server without peers, or does not offer gossip.
	single    bool
	clustered bool          // whether any node has ever reported peers
	changed   chan struct{} // closed and replaced by every update
}

// nodeReport is the outcome of the last question to a node. It is zero before the first.
type nodeReport struct {
	view            clusterView
	err             error
	asked, answered time.Time
}

func newLeaderTracker(ctx context.Context, d *dialer, log *slog.Logger, moved func()) *leaderTracker {
	t := &leaderTracker{dialer: d, log: log, ctx: ctx, moved: moved, nodes: map[string]*nodeReport{}, changed: make(chan struct{})}
	if !d.discover {
		t.current = d.seeds[0]
	}
	return t
}

// start begins to ask the seeds.
func (t *leaderTracker) start() {
	t.update(func() {
		for _, seed := range t.dialer.seeds {
			t.watch(seed)
		}
	})
}

// update calls do with t.mu held, and announces the result.
func (t *leaderTracker) update(do func()) {
	t.mu.Lock()
	from, trusted, elected := t.current, t.trusted, t.elected
	do()
	to := t.current
	// A move alone is no election: a process that cannot reach the leader is redirected again and again.
	// One that never reached the former leader knew it only as elected, which it remains for some seconds after its loss.
	former := cmp.Or(trusted, elected)
	if t.trusted != trusted && former != "" && t.trusted != former || t.elected != elected && elected != "" {
		t.electedAt = time.Now()
	}
	close(t.changed)
	t.changed = make(chan struct{})
	t.mu.Unlock()
	if to != from && from != "" {
		t.log.Info("event log has moved to another node", "from", from, "to", to)
		t.moved()
	}
}

// await waits until holds, which is called with t.mu held, returns true. It returns false if ctx is
// done first.
func (t *leaderTracker) await(ctx context.Context, holds func() bool) bool {
	for {
		t.mu.Lock()
		ok, changed := holds(), t.changed
		t.mu.Unlock()
		if ok {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// watch starts to ask a node, unless that is already being done. t.mu must be held.
func (t *leaderTracker) watch(addr string) {
	if t.nodes[addr] != nil || len(t.nodes) >= len(t.dialer.seeds)+maxNodes || t.ctx.Err() != nil {
		return
	}
	t.nodes[addr] = new(nodeReport)
	t.work.Go(func() {
		for t.poll(addr) && ctxtime.Sleep(t.ctx, gossipInterval) == nil {
		}
	})
}

// poll asks a node repeatedly over one connection. It returns true if the connection must be
// replaced, and false if the node no longer needs to be asked.
func (t *leaderTracker) poll(addr string) (again bool) {
	cc, err := t.dialer.dial(addr, nil)
	if err != nil {
		return t.record(addr, nodeReport{err: err})
	}
	defer cc.close()
	for {
		r := nodeReport{asked: time.Now()}
		ctx, cancel := context.WithTimeout(t.ctx, t.dialer.gossipTimeout)
		info, err := readGossip(ctx, cc)
		silent := ctx.Err() != nil
		cancel()
		r.view, r.err, r.answered = parseView(info), translateError(err, nil, ""), time.Now()
		if again = t.ctx.Err() == nil && t.record(addr, r); !again || silent {
			return again
		}
		if ctxtime.Sleep(t.ctx, gossipInterval) != nil {
			return false
		}
	}
}

// readGossip asks a node for its gossip. A healthy follower fails some calls with the code Unknown.
// These are repeated at once, because a new leader is not trusted without a follower's vote.
func readGossip(ctx context.Context, cc *connection) (info *gossip.ClusterInfo, err error) {
	for range gossipAttempts {
		if info, err = gossip.NewGossipClient(cc).Read(ctx, &shared.Empty{}); status.Code(err) != codes.Unknown {
			break
		}
	}
	return info, err
}

// record stores a node's report and chooses the leader again. It reports whether to keep asking the
// node.
func (t *leaderTracker) record(addr string, r nodeReport) (keep bool) {
	t.update(func() {
		// A single address may be a proxy, so the address that a server without peers advertises
		// must not replace it.
		if !t.dialer.discover && len(t.nodes) == 1 && (r.view.standalone() || refusesGossip(r.err)) {
			t.single = true
			delete(t.nodes, addr)
			return
		}
		*t.nodes[addr] = r
		if t.clustered = t.clustered || len(r.view.members) > 1; t.clustered || t.dialer.discover {
			for _, member := range r.view.members {
				t.watch(member)
			}
		}
		views := t.recentViews()
		leader := views.leader(t.current)
		if t.elected = views.elected(t.elected); leader != "" {
			// After an election, the connections through an alias may still end at the former leader.
			if t.trusted != "" && t.trusted != leader || !t.isAlias(views, leader) {
				t.current = leader
			}
			t.trusted = leader
		}
		keep = leader == "" || addr == t.current || slices.Contains(t.dialer.seeds, addr) || slices.Contains(views[leader].members, addr)
		if !keep {
			delete(t.nodes, addr)
		}
	})
	return keep
}

// refusesGossip reports whether asking again is useless. A new cluster rejects all credentials for a
// while, so that error does not count.
func refusesGossip(err error) bool {
	return errors.Is(err, events.ErrUnsupported) || errors.Is(err, events.ErrDenied) && !errors.Is(err, errUnauthenticated)
}

// isAlias reports whether the current address may be another name of the leader, in which case
// moving would interrupt calls for nothing. If it is a follower instead, it redirects the next call.
func (t *leaderTracker) isAlias(views clusterViews, leader string) bool {
	v := views[t.current]
	return !slices.Contains(v.members, t.current) && slices.Equal(v.leaders, []string{leader})
}

// recentViews returns the views that still count. t.mu must be held.
func (t *leaderTracker) recentViews() clusterViews {
	return t.views(func(r *nodeReport) bool { return time.Since(r.answered) < viewLifetime })
}

func (t *leaderTracker) views(wanted func(*nodeReport) bool) clusterViews {
	views := clusterViews{}
	for addr, r := range t.nodes {
		if r.err == nil && wanted(r) {
			views[addr] = r.view
		}
	}
	return views
}

// address returns the address of the node to use, or "" if none has been discovered yet.
func (t *leaderTracker) address() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.current
}

// inCluster reports whether any node has reported peers, so that an election may end an outage.
func (t *leaderTracker) inCluster() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.clustered
}

// awaitFirst waits until there is a node to use. It returns early if all nodes deny access.
func (t *leaderTracker) awaitFirst(ctx context.Context) (err error) {
	t.await(ctx, func() bool {
		if err = nil; t.current != "" {
			return true
		}
		var final bool
		final, err = t.whyNoLeader()
		return final
	})
	return err
}

// whyNoLeader returns the most telling reason for which no leader has been discovered, and whether
// waiting is useless. t.mu must be held.
func (t *leaderTracker) whyNoLeader() (final bool, err error) {
	err, final = unavailable("no node of the cluster is responding"), true
	for _, r := range t.nodes {
		denied := errors.Is(r.err, events.ErrDenied)
		final = final && denied
		switch {
		case len(r.view.members) > 0:
			return false, unavailable("the cluster has no leader that this client can reach and that sees a majority of the nodes")
		case denied || r.err != nil && !errors.Is(err, events.ErrDenied):
			err = r.err
		}
	}
	return final, err
}

// redirected follows the redirect of the node at from, unless the tracker has already left it.
func (t *leaderTracker) redirected(from, to string) {
	t.update(func() {
		if t.current != from {
			return
		}
		if r := t.nodes[from]; r != nil {
			r.answered = time.Time{} // The view may still call the node the leader.
		}
		t.current, t.single = to, false
		t.watch(to)
	})
}

// unreachable returns to a single configured address if the node to which it has redirected cannot be
// reached and gossip offers no other.
func (t *leaderTracker) unreachable(addr string) {
	t.update(func() {
		if seed := t.dialer.seeds[0]; !t.dialer.discover && t.current == addr && addr != seed && t.recentViews().leader(addr) == "" {
			t.current = seed
			t.watch(seed)
		}
	})
}

// awaitMove waits for the tracker to leave a node, for at most d.
func (t *leaderTracker) awaitMove(ctx context.Context, from string, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	t.await(ctx, func() bool { return t.current != from })
}

// confirm waits until a majority of the nodes, asked after the call began, agrees with the node at
// addr about the leader. That node is then not a leader that has been replaced without noticing.
func (t *leaderTracker) confirm(ctx context.Context, addr string) error {
	began, confirmed := time.Now(), false
	t.await(ctx, func() bool {
		confirmed = t.single || t.views(func(r *nodeReport) bool { return r.asked.After(began) }).confirms(addr)
		return confirmed || t.current != addr
	})
	if !confirmed {
		return unavailable("node %s lacks an event that this process has seen, and no majority confirms that it is the leader", addr)
	}
	return nil
}
