package kurrent

import (
	"maps"
	"net"
	"slices"
	"strconv"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/gossip"
)

// clusterView is what one node reports about its cluster. Nodes are named by the addresses that
// they advertise.
type clusterView struct {
	members []string // all nodes, dead or alive
	voters  []string // the members that take part in elections
	alive   int      // the number of live voters
	// leaders lists the live members in the state Leader. A node reports a lost leader as alive for
	// some seconds, so there may be two.
	leaders []string
}

// parseView converts a gossip response. It skips members without a valid address, and reads at most
// maxNodes members. A node that has restarted may be listed twice, and counts once.
func parseView(info *gossip.ClusterInfo) (v clusterView) {
	add := func(list *[]string, addr string) {
		if !slices.Contains(*list, addr) {
			*list = append(*list, addr)
		}
	}
	var alive []string
	for _, m := range info.GetMembers() {
		e := m.GetHttpEndPoint()
		if e.GetAddress() == "" || e.GetPort() == 0 || e.GetPort() > 65535 || len(v.members) == maxNodes {
			continue
		}
		addr := net.JoinHostPort(e.GetAddress(), strconv.Itoa(int(e.GetPort())))
		add(&v.members, addr)
		switch m.GetState() {
		case gossip.MemberInfo_ReadOnlyReplica, gossip.MemberInfo_PreReadOnlyReplica, gossip.MemberInfo_ReadOnlyLeaderless,
			gossip.MemberInfo_Manager: // The last is a placeholder for a seed that has not answered yet.
			continue
		}
		add(&v.voters, addr)
		if m.GetIsAlive() {
			add(&alive, addr)
			if m.GetState() == gossip.MemberInfo_Leader {
				add(&v.leaders, addr)
			}
		}
	}
	v.alive = len(alive)
	return v
}

// standalone reports whether the view is that of a server without peers.
func (v clusterView) standalone() bool { return len(v.members) == 1 && len(v.leaders) == 1 }

// clusterViews holds recent views by the address at which they were requested.
type clusterViews map[string]clusterView

// votes returns the number of voters that name addr as a leader. A view from an address that is only
// an alias of a node does not count, because that node would count twice.
func (views clusterViews) votes(addr string) (n int) {
	for from, v := range views {
		if slices.Contains(v.voters, from) && slices.Contains(v.leaders, addr) {
			n++
		}
	}
	return n
}

// trusts reports whether a node calls itself leader and there is no reason to doubt it: it has a
// majority, and no other node has more votes. A follower's vote also shows a majority, because the
// dead entries of nodes whose addresses have changed stay in the gossip for a long time.
func (views clusterViews) trusts(addr string) bool {
	own, votes := views[addr], views.votes(addr)
	if !slices.Contains(own.leaders, addr) || 2*own.alive <= len(own.voters) && votes < 2 {
		return false
	}
	for _, v := range views {
		if slices.ContainsFunc(v.leaders, func(rival string) bool { return views.votes(rival) > votes }) {
			return false
		}
	}
	return true
}

// leader returns a trusted leader, preferably the current node, or "" if there is none. While any node
// names the current one, a node that has only its own vote may be a former leader and is ignored.
func (views clusterViews) leader(current string) string {
	for _, addr := range append([]string{current}, slices.Sorted(maps.Keys(views))...) {
		if views.trusts(addr) && (addr == current || views.votes(addr) > 1 || views.votes(current) == 0) {
			return addr
		}
	}
	return ""
}

// elected returns a node that a majority names as leader, which may be unreachable. It returns
// previous if that node still has a majority, or if no node has one.
func (views clusterViews) elected(previous string) string {
	found := previous
	for _, v := range views {
		for _, addr := range v.leaders {
			if 2*views.votes(addr) <= len(v.voters) {
				continue
			}
			if found = addr; addr == previous {
				return previous
			}
		}
	}
	return found
}

// confirms reports whether the node at addr names exactly one leader, and a majority agrees.
func (views clusterViews) confirms(addr string) bool {
	own, agree := views[addr], 0
	for _, voter := range own.voters {
		if slices.Equal(views[voter].leaders, own.leaders) {
			agree++
		}
	}
	return len(own.leaders) == 1 && 2*agree > len(own.voters)
}
