package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func id(node string, run uint64) *eventv1.MemberId { return &eventv1.MemberId{Node: node, Run: run} }

// joined returns the join facts of the nodes, with run numbers 1, 2, and so on.
func joined(nodes ...string) (facts []events.Fact) {
	for i, n := range nodes {
		facts = append(facts, &eventv1.MemberJoined{Who: id(n, uint64(i+1))})
	}
	return facts
}

const hour = uint64(time.Hour / time.Millisecond)

// healthyWatch returns the observations of a process that reaches a, b and c.
func healthyWatch(me *eventv1.MemberId) *eventv1.WatchMembers {
	w := &eventv1.WatchMembers{
		Me: me, Seat: &eventv1.MemberJoined{Who: me}, AwakeMs: hour, LogBackMs: hour, OutsideMs: hour, Works: true,
	}
	for _, n := range []string{"a", "b", "c"} {
		if n != me.Node {
			w.Members = append(w.Members, &eventv1.SensedMember{Node: n, ReadMs: hour})
		}
	}
	return w
}

func TestDecide(t *testing.T) {
	a, b, c := id("a", 1), id("b", 2), id("c", 3)
	doubt := &eventv1.MemberDoubted{Who: b, By: a}
	members := joined("a", "b", "c")
	for _, x := range []struct {
		name  string
		given []events.Fact
		me    *eventv1.MemberId
		sense func(w *eventv1.WatchMembers, b *eventv1.SensedMember)
		want  events.Fact
	}{
		{"a stable cluster writes nothing", members, a, nil, nil},
		{"two seconds of silence raise a doubt", members, a, func(_ *eventv1.WatchMembers, b *eventv1.SensedMember) {
			b.SilentMs, b.CutMs = 2000, 2000
		}, &eventv1.MemberDoubted{Who: b, By: a, Hears: []string{"c"}, Works: true}},
		{"silence during the observer's own pause is ignored", members, a, func(w *eventv1.WatchMembers, b *eventv1.SensedMember) {
			b.SilentMs, w.AwakeMs = 60_000, 500
		}, nil},
		{"no new doubt right after an answer", append(members, doubt, &eventv1.MemberConfirmed{Who: b}), a, func(_ *eventv1.WatchMembers, b *eventv1.SensedMember) {
			b.SilentMs, b.CutMs, b.ReadMs = 2000, 2000, 1000
		}, nil},
		{"a doubted member answers", append(members, doubt), b, nil, &eventv1.MemberConfirmed{Who: b, Hears: []string{"a", "c"}, Works: true}},
		{"any member declares an unresponsive member lost", append(members, doubt), c, func(_ *eventv1.WatchMembers, b *eventv1.SensedMember) {
			b.SilentMs, b.ReadMs = 2000, 1000
		}, &eventv1.MemberLost{Who: b, By: c}},
		{"a doubted member is not lost if its heartbeats resume", append(members, doubt), a, func(_ *eventv1.WatchMembers, b *eventv1.SensedMember) {
			b.ReadMs = 1000
		}, nil},
		{"the younger of two partitioned members leaves", members, b, func(w *eventv1.WatchMembers, _ *eventv1.SensedMember) {
			w.ToldMs = 1000
			w.Members[0] = &eventv1.SensedMember{Node: "a", SilentMs: 5000, CutMs: 5000, ReadMs: 1000, ToldMs: 1000}
		}, &eventv1.MemberLeft{Who: b}},
		{"a new process joins when it reaches all members", members, id("d", 4), nil, &eventv1.MemberJoined{Who: id("d", 4)}},
		{"a new process does not join while a member is unreachable", members, id("d", 4), func(_ *eventv1.WatchMembers, b *eventv1.SensedMember) { b.CutMs = 60_000 }, nil},
		{"a new process does not join before its delay has elapsed", members, id("d", 4), func(w *eventv1.WatchMembers, _ *eventv1.SensedMember) { w.WaitMs = 2 * hour }, nil},
		{"a restarted process first doubts its previous run", members, id("b", 9), nil, &eventv1.MemberDoubted{
			Who: b, By: id("b", 9), Hears: []string{"a", "c"}, Works: true,
		}},
	} {
		t.Run(x.name, func(t *testing.T) {
			w := healthyWatch(x.me)
			if x.sense != nil {
				for _, m := range w.Members {
					if m.Node == "b" || x.me.Node == "b" {
						x.sense(w, m)
						break
					}
				}
			}
			s := story.Of(t, &cluster.EntityType, cluster.ID).Given(x.given...).When(w)
			if x.want == nil {
				s.Nothing()
				return
			}
			s.Then(x.want)
		})
	}
}

func TestRefusals(t *testing.T) {
	story.Of(t, &cluster.EntityType, cluster.ID).
		When(&eventv1.WatchMembers{}).Refuses(cluster.ErrInvalid).
		When(&eventv1.WatchMembers{Me: id("a", 0)}).Refuses(cluster.ErrInvalid).
		When(&eventv1.LeaveCluster{Me: id("a", 1)}).Refuses(cluster.ErrNoMember).
		When(&eventv1.ReopenJob{}).Refuses(actors.ErrUnknownCommand).
		Given(joined("a")...).
		When(&eventv1.LeaveCluster{Me: id("a", 1)}).Then(&eventv1.MemberLeft{Who: id("a", 1)}).
		IsDone(true)
}

// TestDuplicateNodeName checks that a new process must exit if the member with its name answers the
// doubt.
func TestDuplicateNodeName(t *testing.T) {
	s := story.Of(t, &cluster.EntityType, cluster.ID).Given(joined("a")...).
		When(healthyWatch(id("a", 7))).ThenTypes("MemberDoubted").
		When(healthyWatch(id("a", 1))).ThenTypes("MemberConfirmed")
	state := s.State().(cluster.State)
	if !state.NameTaken(cluster.Run{Node: "a", Number: 7}) || state.NameTaken(cluster.Run{Node: "a", Number: 1}) {
		t.Errorf("NameTaken must be true for the new run only; state: %+v", state)
	}
}

func TestJoinMovesFewShards(t *testing.T) {
	const shards = 256
	place := func(nodes []string, shard int) string {
		var s cluster.State
		for _, f := range joined(nodes...) {
			s = evolve(s, proto.Clone(f))
		}
		owner, _ := s.Place(shard)
		return owner.Node
	}
	for n := 1; n < 9; n++ {
		var nodes []string
		for i := range n {
			nodes = append(nodes, fmt.Sprintf("node-%d", i))
		}
		moved := 0
		for i := range shards {
			if before, after := place(nodes, i), place(append(nodes, "newcomer"), i); before != after {
				moved++
				if after != "newcomer" {
					t.Errorf("shard %d moved from %s to %s", i, before, after)
				}
			}
		}
		if moved > 2*shards/(n+1) || moved < shards/(n+1)/2 {
			t.Errorf("%d members and one more: %d of %d shards move, a fair share is %d", n, moved, shards, shards/(n+1))
		}
	}
}
