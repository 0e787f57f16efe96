// Package cluster decides the membership of a cluster of processes that share one log, and the
// placement of shards on its members.
//
// Members exchange heartbeats, which are never written to the log. A member that suspects another
// one appends a doubt (MemberDoubted), and the suspect answers through the log (MemberConfirmed).
// The protocol guarantees the following:
//
//   - If members cannot reach each other, all but one side of the partition leave.
//   - A member that does not answer a doubt is declared lost, regardless of which process raised
//     the doubt.
//   - A stable cluster writes nothing.
//
// Membership does not provide mutual exclusion for shards. Two processes may both believe that they
// are members; the log's condition on the latest ShardTaken fact decides whose append succeeds.
//
// Each process reports its observations in a WatchMembers command, as durations on its own
// monotonic clock, so clocks are never compared. The decision is at most one fact, which the log
// accepts only at the revision on which the decision was based.
package cluster

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ID is the entity ID of a log's only membership list.
const ID = "members"

// Address is the address of the membership list.
var Address = actors.Address{Room: actors.ClusterType, ID: ID}

// A Run identifies one incarnation of a process. The operator chooses the node name, which
// determines shard placement. The number distinguishes a restarted process from its previous run.
type Run struct {
	Node   string
	Number uint64
}

// A Member is a process that has joined and has neither left nor been declared lost.
type Member struct {
	Run
	Seat    *eventv1.MemberJoined // its join fact, with its addresses; must not be modified
	Doubted bool                  // whether it is suspected to be dead (MemberDoubted) and has not answered yet
	Doubter Run                   // the process that last appended a MemberDoubted about it
	Hears   []string              // the nodes that it can reach, as it last reported
	Works   bool                  // whether it can reach workers, as it last reported
}

// State is the list of members, oldest first.
type State struct {
	Members []Member
}

// EntityType defines the membership entity.
var EntityType = actors.EntityType[State]{
	Name:        actors.ClusterType,
	Declaration: declaration,
	Zero:        func(string) State { return State{} },
	Versions:    map[uint32]actors.DecideFunc[State]{1: Decide},
	Evolve:      Evolve,
}

func (s State) index(id Run) int {
	return slices.IndexFunc(s.Members, func(m Member) bool { return m.Run == id })
}

// Has reports whether this run of a process is a member.
func (s State) Has(id Run) bool { return s.index(id) >= 0 }

// unannouncedRules is the rules version of a member that announces none.
const unannouncedRules = 3

// Rules returns the newest rules version that this build and all members know.
func (s State) Rules() uint32 {
	rules := uint32(actors.Rules)
	for _, m := range s.Members {
		rules = min(rules, max(m.Seat.GetRules(), unannouncedRules))
	}
	return rules
}

// ByNode returns the member with the given node name.
func (s State) ByNode(node string) (Member, bool) {
	for _, m := range s.Members {
		if m.Node == node {
			return m, true
		}
	}
	return Member{}, false
}

// NameTaken reports whether another live process has the same node name as me. That is known when
// me has suspected that process in the log (MemberDoubted) and it has answered. If so, the process
// me MUST exit.
func (s State) NameTaken(me Run) bool {
	m, ok := s.ByNode(me.Node)
	return ok && m.Run != me && !m.Doubted && m.Doubter == me
}

// mustLeave reports whether member a is the one to leave if members a and b cannot reach each
// other. The criteria are, in order: it cannot reach workers, it reaches fewer members, or it
// joined later. This order is total, so one of any set of members always stays.
func (s State) mustLeave(a, b int) bool {
	if x, y := s.Members[a].Works, s.Members[b].Works; x != y {
		return y
	}
	ha := s.reachableCount(a)
	hb := s.reachableCount(b)
	return ha < hb || ha == hb && a > b
}

func (s State) reachableCount(i int) (n int) {
	for _, m := range s.Members {
		if m.Run != s.Members[i].Run && slices.Contains(s.Members[i].Hears, m.Node) {
			n++
		}
	}
	return n
}
