package membership_test

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/host/membership"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A testNetwork carries heartbeats between testMembers.
type testNetwork struct {
	t   *testing.T
	log events.Log

	mu      sync.Mutex
	members map[string]*testMember // by address
}

// A testMember is one process of a cluster.
type testMember struct {
	*membership.Membership
	lists chan []string
	mute  bool
}

func (a *testNetwork) join(node string) (*testMember, error) {
	v := &testMember{lists: make(chan []string, 1000)}
	v.Membership = membership.New(membership.Config{
		Log: a.log, Node: node, Logger: slog.New(slog.DiscardHandler),
		Cluster: &membership.Cluster{
			Seat:    &eventv1.MemberJoined{PeerId: "at " + node, Addresses: []string{node}},
			Workers: func() uint32 { return 1 },
			Say: func(address string, _ []string, b *clusterv1.Beat) {
				a.mu.Lock()
				defer a.mu.Unlock()
				if to := a.members[address]; to != nil && !to.mute && !v.mute {
					to.Hear("at "+node, proto.Clone(b).(*clusterv1.Beat))
				}
			},
			Changed: func(s cluster.State, _ cluster.Run) {
				var nodes []string
				for _, m := range s.Members {
					nodes = append(nodes, m.Node)
				}
				v.lists <- nodes
			},
		},
	})
	a.mu.Lock()
	before := a.members["at "+node]
	a.members["at "+node] = v
	a.mu.Unlock()
	err := v.Join(a.t.Context())
	if err != nil {
		a.mu.Lock()
		a.members["at "+node] = before
		a.mu.Unlock()
	}
	return v, err
}

func (a *testNetwork) setMuted(node string, mute bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.members["at "+node].mute = mute
}

func (v *testMember) list() (last []string) {
	for {
		select {
		case last = <-v.lists:
		default:
			return last
		}
	}
}

func TestCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := &testNetwork{t: t, log: memlog.New(), members: map[string]*testMember{}}
		var all []*testMember
		for _, node := range []string{"a", "b", "c"} {
			begin := time.Now()
			v, err := a.join(node)
			if err != nil {
				t.Fatal(err)
			}
			if d := time.Since(begin); d > 5*time.Second {
				t.Errorf("%s joined after %v", node, d)
			}
			all = append(all, v)
		}
		time.Sleep(soaktest.Size(time.Minute, 10*time.Minute, time.Hour))
		for i, v := range all {
			if got := v.list(); !slices.Equal(got, []string{"a", "b", "c"}) {
				t.Errorf("member %d has the list %v", i, got)
			}
		}
		wantFacts(t, a.log, "MemberJoined", "MemberJoined", "MemberJoined") // An idle cluster writes nothing.

		if _, err := a.join("b"); !errors.Is(err, membership.ErrName) {
			t.Errorf("a second process named b: %v, want ErrName", err)
		}

		// c loses its peers but still reaches the log. Of two members that are cut off from each
		// other, the younger leaves.
		a.setMuted("c", true)
		time.Sleep(20 * time.Second)
		if all[2].Has() {
			t.Error("c is still a member although its heartbeats are lost")
		}
		if got := all[0].list(); !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("a has the list %v", got)
		}
		a.setMuted("c", false)
		time.Sleep(time.Minute)
		if !all[2].Has() {
			t.Error("c did not rejoin")
		}
		for _, v := range all {
			if err := v.Close(); err != nil {
				t.Fatal(err)
			}
		}
		if got := all[2].list(); len(got) > 0 {
			t.Errorf("the list still has %v", got)
		}
	})
}

// A process that was killed is removed soon after its connections break.
func TestBrokenConnection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := &testNetwork{t: t, log: memlog.New(), members: map[string]*testMember{}}
		first, err := a.join("a")
		if err != nil {
			t.Fatal(err)
		}
		// b joins and dies, so it never confirms a doubt.
		if err := deadMember(t, a.log, first); err != nil {
			t.Fatal(err)
		}
		time.Sleep(300 * time.Millisecond) // Let a read the join.
		begin := time.Now()
		first.Broke("at b")
		for slices.Contains(memberNames(first), "b") {
			time.Sleep(10 * time.Millisecond)
		}
		if d := time.Since(begin); d > 1300*time.Millisecond {
			t.Errorf("b was removed after %v", d)
		}
		if err := first.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// A skewedLog is a log whose clock is behind by the given duration.
type skewedLog struct {
	events.Log
	by time.Duration
}

func (l skewedLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range l.Log.Read(ctx, stream, span) {
			r.Time = r.Time.Add(-l.by)
			if !yield(r, err) {
				return
			}
		}
	}
}

func TestWrongClock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := memlog.New()
		a := &testNetwork{t: t, log: skewedLog{log, 1900 * time.Millisecond}, members: map[string]*testMember{}}
		v, err := a.join("a")
		if err != nil {
			t.Fatal(err)
		}
		if err := v.Close(); err != nil {
			t.Fatal(err)
		}
		for _, by := range []time.Duration{time.Minute, -time.Minute} {
			a.log = skewedLog{log, by}
			if _, err := a.join("a"); !errors.Is(err, membership.ErrClock) {
				t.Errorf("%v: %v", by, err)
			}
		}
		wantFacts(t, log, "MemberJoined", "MemberLeft", "MemberJoined", "MemberLeft", "MemberJoined", "MemberLeft")
	})
}

func memberNames(v *testMember) (nodes []string) {
	s, _ := v.List()
	for _, m := range s.Members {
		nodes = append(nodes, m.Node)
	}
	return nodes
}

func deadMember(t *testing.T, log events.Log, _ *testMember) error {
	t.Helper()
	fact := &eventv1.MemberJoined{Who: &eventv1.MemberId{Node: "b", Run: 7}, PeerId: "at b"}
	drafts, err := events.Encode(events.Origin{ID: events.NewCommandID([]byte("b")), Node: "b", Rules: 1}, []events.Fact{fact})
	if err != nil {
		return err
	}
	_, err = log.Append(t.Context(), cluster.Address.Stream(), events.At(0), drafts...)
	return err
}
