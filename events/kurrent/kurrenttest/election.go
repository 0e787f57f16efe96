package kurrenttest

import (
	"context"
	"net"
	"strconv"
	"time"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/gossip"
	"github.com/EventStore/EventStore-Client-Go/v4/protos/shared"

	"github.com/shardy-network/orchestrator/events"
)

// These durations were observed on a real cluster.
const (
	gossipGrace  = 2500 * time.Millisecond // how long a node calls a lost peer alive
	slowElection = 5 * time.Second         // from the moment at which a leader falls silent
	staleLeader  = 5 * time.Second         // how long a leader without peers calls itself leader
)

// These durations are estimates.
const (
	commitTimeout = 2 * time.Second // how long a leader without peers holds an append
	rejoinTime    = time.Second     // from the end of a fault until the node has found its peers
	transientTime = 200 * time.Millisecond
)

// none stands for no node.
const none = -1

// election is the state of the majority.
type election struct {
	leader    int       // none during an election, and while there is no majority
	former    int       // the previous leader, or none
	deposedAt time.Time // when former stopped being the leader
	resigned  bool      // whether former resigned
	electAt   time.Time // the end of the current election; zero if there is none
	electedAt time.Time // the end of the last election; zero before the first
}

// nodeState is the state of one node.
type nodeState struct {
	frozen, offline, isolated bool

	faults     int             // the number of changes so far; a rejoin is void after a further one
	lostAt     time.Time       // when the node lost its peers; zero while it is in contact with them
	lastLeader int             // the leader at lostAt
	horizon    events.Position // the head of the log at lostAt
	leadsUntil time.Time       // until then, a deposed leader still calls itself leader
}

func (n *node) inContact() bool { return n.lostAt.IsZero() }

// Leader returns the node that can commit appends, or -1 if there is none.
func (c *Cluster) Leader() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leader
}

// AwaitLeader waits until a node can commit appends, and returns it.
func (c *Cluster) AwaitLeader(ctx context.Context) (leader int, err error) {
	err = c.await(ctx, func() bool {
		leader = c.leader
		return leader != none
	})
	return leader, err
}

// Kill ends a node's process, which closes its connections. If it was the leader, the election takes
// 0.5 to 1.5 s.
func (c *Cluster) Kill(node int) {
	c.fault(node, func(s *nodeState) {
		c.nodes[node].stop()
		s.frozen, s.leadsUntil = false, time.Time{}
	})
}

// Restart starts a node again. It kills the node first if it is running.
func (c *Cluster) Restart(node int) {
	c.Kill(node)
	c.fault(node, func(*nodeState) { c.nodes[node].start() })
}

// Freeze suspends a node's process: its connections stay open and pass no byte. If it was the
// leader, the election takes 5 s, and after Heal the node still calls itself leader for a second.
func (c *Cluster) Freeze(node int) { c.fault(node, func(s *nodeState) { s.frozen = true }) }

// Disconnect cuts a node off from its peers and its clients, without closing any connection. If it
// was the leader, the election takes 5 s.
func (c *Cluster) Disconnect(node int) { c.fault(node, func(s *nodeState) { s.offline = true }) }

// Isolate cuts a node off from its peers, but not from its clients. If it was the leader, the
// election takes 5 s.
func (c *Cluster) Isolate(node int) { c.fault(node, func(s *nodeState) { s.isolated = true }) }

// Heal ends all faults of a node, and starts it if it was killed. A leader that is healed within
// 2.5 s remains the leader, unless it was killed.
func (c *Cluster) Heal(node int) {
	c.fault(node, func(s *nodeState) {
		if s.frozen && !s.leadsUntil.IsZero() {
			s.leadsUntil = time.Now().Add(staleLeader) // Its timers did not run.
		}
		s.frozen, s.offline, s.isolated = false, false, false
		c.nodes[node].start()
	})
}

// Resign makes the leader resign, if there is one. The election takes 0.5 to 1.5 s.
func (c *Cluster) Resign() {
	c.change(func() {
		if c.leader != none {
			c.depose(c.quickElection())
			c.resigned = true
		}
	})
}

// fault changes a node, and then its contact with its peers to match.
func (c *Cluster) fault(id int, do func(*nodeState)) {
	head := c.store.head()
	c.change(func() {
		n := c.nodes[id]
		do(&n.nodeState)
		n.faults++
		faults, healthy := n.faults, n.process != nil && !n.frozen && !n.offline && !n.isolated
		switch {
		case healthy == n.inContact():
		case !healthy:
			n.lostAt, n.lastLeader, n.horizon = time.Now(), c.leader, head
			c.checkLeader()
		case c.leader == none && c.former == id && !n.leadsUntil.IsZero() && time.Since(c.deposedAt) < gossipGrace:
			n.lostAt, n.leadsUntil = time.Time{}, time.Time{}
			if c.hasMajority() {
				c.leader, c.electAt = id, time.Time{}
			}
		default:
			c.changeAfter(rejoinTime, func() {
				if n.faults == faults {
					c.rejoin(n)
				}
			})
		}
	})
}

// checkLeader deposes a leader that has died or lost its majority.
func (c *Cluster) checkLeader() {
	if c.leader == none {
		return
	}
	switch n := c.nodes[c.leader]; {
	case n.process == nil:
		c.depose(c.quickElection())
	case !n.inContact() || !c.hasMajority():
		n.leadsUntil = time.Now().Add(staleLeader)
		c.depose(slowElection)
	}
}

func (c *Cluster) rejoin(n *node) {
	n.lostAt, n.leadsUntil = time.Time{}, time.Time{}
	if c.leader == none && c.electAt.IsZero() {
		c.elect(c.quickElection())
	}
}

func (c *Cluster) quickElection() time.Duration {
	return 500*time.Millisecond + time.Duration(c.random.Int64N(int64(time.Second)))
}

func (c *Cluster) depose(election time.Duration) {
	c.former, c.leader, c.deposedAt, c.resigned = c.leader, none, time.Now(), false
	c.elect(election)
}

// elect holds an election. Without a majority it ends without a leader.
func (c *Cluster) elect(duration time.Duration) {
	at := time.Now().Add(duration)
	c.electAt = at
	c.changeAfter(duration, func() {
		if !c.electAt.Equal(at) {
			return
		}
		c.electAt = time.Time{}
		if c.leader = c.candidate(); c.leader != none {
			c.electedAt = time.Now()
			for _, n := range c.nodes {
				if n.inContact() {
					n.leadsUntil = time.Time{}
				}
			}
		}
	})
}

// candidate returns the node that would win an election now: the next one after the former leader.
func (c *Cluster) candidate() int {
	for i := range c.nodes {
		if n := c.nodes[(c.former+1+i)%len(c.nodes)]; n.inContact() && c.hasMajority() {
			return n.id
		}
	}
	return none
}

func (c *Cluster) hasMajority() bool {
	count := 0
	for _, n := range c.nodes {
		if n.inContact() {
			count++
		}
	}
	return 2*count > len(c.nodes)
}

// role returns the state of a node and the node that it believes to be the leader, or none. c.mu
// must be held.
func (n *node) role() (gossip.MemberInfo_VNodeState, int) {
	c := n.c
	switch {
	case n.id == c.leader || time.Now().Before(n.leadsUntil):
		return gossip.MemberInfo_Leader, n.id
	case !n.inContact():
		if time.Since(n.lostAt) < gossipGrace && n.lastLeader != none && n.lastLeader != n.id {
			return gossip.MemberInfo_Follower, n.lastLeader
		}
	case c.leader != none:
		return gossip.MemberInfo_Follower, c.leader
	case c.resigned && n.id == c.former && time.Since(c.deposedAt) < transientTime:
		return gossip.MemberInfo_ResigningLeader, none
	case !c.electAt.IsZero() && time.Until(c.electAt) < transientTime && c.candidate() == n.id:
		return gossip.MemberInfo_PreLeader, none
	case !c.resigned && n.id != c.former && time.Since(c.deposedAt) < gossipGrace:
		return gossip.MemberInfo_Follower, c.former
	}
	return gossip.MemberInfo_Unknown, none
}

// opinionOf returns the state that n reports for a node. Because n reports a lost peer as it last
// saw it for a while, it may list two live leaders. c.mu must be held.
func (n *node) opinionOf(m *node) (state gossip.MemberInfo_VNodeState, alive bool) {
	lost := m
	if !n.inContact() {
		lost = n
	}
	switch {
	case m == n || lost.inContact():
		state, _ = m.role()
		return state, true
	case time.Now().Before(n.leadsUntil):
		return gossip.MemberInfo_Follower, true
	case time.Since(lost.lostAt) >= gossipGrace:
		return gossip.MemberInfo_Unknown, false
	case m.id == lost.lastLeader:
		return gossip.MemberInfo_Leader, true
	}
	return gossip.MemberInfo_Follower, true
}

// gossipService is the gossip service of one node.
type gossipService struct {
	gossip.UnimplementedGossipServer
	n *node
}

func (g gossipService) Read(context.Context, *shared.Empty) (*gossip.ClusterInfo, error) {
	c := g.n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := g.n.throw(); err != nil {
		return nil, err
	}
	info := new(gossip.ClusterInfo)
	for _, m := range c.nodes {
		host, text, _ := net.SplitHostPort(m.addr)
		port, _ := strconv.ParseUint(text, 10, 16)
		member := &gossip.MemberInfo{
			InstanceId:   &shared.UUID{Value: &shared.UUID_Structured_{Structured: &shared.UUID_Structured{LeastSignificantBits: int64(m.id + 1)}}},
			TimeStamp:    time.Now().UnixNano() / 100,
			HttpEndPoint: &gossip.EndPoint{Address: host, Port: uint32(port)},
		}
		member.State, member.IsAlive = g.n.opinionOf(m)
		info.Members = append(info.Members, member)
	}
	return info, nil
}
