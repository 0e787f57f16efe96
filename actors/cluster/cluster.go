// Package cluster decides who is a member of a cluster of processes that share one log, and which member a shard
// belongs to.
//
// It promises that of members which cannot hear each other all but one side leave, that who does not answer a doubt is
// lost whoever doubted it, and that a cluster in which nothing happens writes nothing. It guards no shard: two processes
// may both think that they are members, and the condition on the newest ShardTaken tells whose append counts.
//
// One process's WatchMembers says what it senses, in its own monotonic time; clocks are never compared. The answer is at
// most one fact, which the log takes only at the revision that the decision saw. Beats travel between processes and are
// never written.
package cluster

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ID is the id of the one list of members that a log has.
const ID = "members"

// Address names the list of members.
var Address = actors.Address{Room: actors.ClusterType, ID: ID}

// Run is one run of a process. The node's name is the operator's and places shards; the number tells a restart from the
// run before.
type Run struct {
	Node   string
	Number uint64
}

// Member is a process that joined and neither left nor was lost.
type Member struct {
	Run
	Seat    *eventv1.MemberJoined // where others reach it; read, never written
	Doubted bool                  // and has not answered
	Doubter Run                   // who doubted it last
	Hears   []string              // nodes, as it wrote last
	Works   bool                  // it reaches workers, as it wrote last
}

// State is the list of members, oldest first.
type State struct {
	Members []Member
}

// Room is the room of the members.
var EntityType = actors.EntityType[State]{
	Name:     actors.ClusterType,
	Zero:     func(string) State { return State{} },
	Versions: map[uint32]actors.DecideFunc[State]{1: Decide},
	Evolve:   Evolve,
}

func (s State) index(id Run) int {
	return slices.IndexFunc(s.Members, func(m Member) bool { return m.Run == id })
}

// Has reports whether this run of a process is a member.
func (s State) Has(id Run) bool { return s.index(id) >= 0 }

// ByNode returns the member of that name.
func (s State) ByNode(node string) (Member, bool) {
	for _, m := range s.Members {
		if m.Node == node {
			return m, true
		}
	}
	return Member{}, false
}

// NameTaken reports whether another run of the same name answered a doubt of this one: then this one MUST end.
func (s State) NameTaken(me Run) bool {
	m, ok := s.ByNode(me.Node)
	return ok && m.Run != me && !m.Doubted && m.Doubter == me
}

// yields reports whether a leaves when a and b are cut from each other: it reaches no workers, or hears fewer members,
// or is the younger. The order is total, so of any set of members one always stays.
func (s State) mustLeave(a, b int) bool {
	if x, y := s.Members[a].Works, s.Members[b].Works; x != y {
		return y
	}
	ha, hb := s.reachableCount(a), s.reachableCount(b)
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
