package cluster

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Evolve applies a fact to the state. It returns an error for facts of other entity types.
func Evolve(s State, fact events.Fact) (State, error) {
	s.Members = slices.Clone(s.Members)
	switch f := fact.(type) {
	case *eventv1.MemberJoined:
		me := runOf(f.Who)
		s.Members = slices.DeleteFunc(s.Members, func(m Member) bool { return m.Node == me.Node })
		s.Members = append(s.Members, Member{Run: me, Seat: f})
	case *eventv1.MemberDoubted:
		s.setReachable(runOf(f.By), f.Hears, f.Works)
		if i := s.index(runOf(f.Who)); i >= 0 {
			s.Members[i].Doubted, s.Members[i].Doubter = true, runOf(f.By)
		}
	case *eventv1.MemberConfirmed:
		s.setReachable(runOf(f.Who), f.Hears, f.Works)
		if i := s.index(runOf(f.Who)); i >= 0 {
			s.Members[i].Doubted = false
		}
	case *eventv1.MemberLost:
		s.remove(runOf(f.Who))
	case *eventv1.MemberLeft:
		s.remove(runOf(f.Who))
	default:
		return s, fmt.Errorf("cluster: %w: %s", actors.ErrUnknownFact, events.TypeOf(fact))
	}
	return s, nil
}

// setReachable stores a member's report of the nodes that it can reach, and of whether it can reach
// workers. It modifies s.Members in place, so the caller must own that slice.
func (s State) setReachable(by Run, reachable []string, works bool) {
	if i := s.index(by); i >= 0 {
		s.Members[i].Hears = reachable
		s.Members[i].Works = works
	}
}

func (s *State) remove(run Run) {
	s.Members = slices.DeleteFunc(s.Members, func(m Member) bool { return m.Run == run })
}

func runOf(id *eventv1.MemberId) Run { return Run{Node: id.GetNode(), Number: id.GetRun()} }

// Wire returns r as the protobuf message that identifies a process in facts and heartbeats.
func (r Run) Wire() *eventv1.MemberId { return &eventv1.MemberId{Node: r.Node, Run: r.Number} }
