package membership_test

import (
	"context"
	"iter"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// droppingLog does not answer reads while it is cut, like a log behind a firewall that drops packets.
type droppingLog struct {
	events.Log
	cut       atomic.Bool
	latency   atomic.Int64 // the duration of a read, as a time.Duration
	electedAt atomic.Pointer[time.Time]
}

func (l *droppingLog) LeaderChangedAt() (at time.Time) {
	if elected := l.electedAt.Load(); elected != nil {
		at = *elected
	}
	return at
}

func (l *droppingLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if l.cut.Load() {
		<-ctx.Done()
	}
	time.Sleep(time.Duration(l.latency.Load()))
	return l.Log.Read(ctx, stream, span)
}

// withTwoMembers runs a test on an idle cluster in which each member has its own connection to the log.
func withTwoMembers(t *testing.T, test func(t *testing.T, a *testNetwork, members [2]*testMember, logs [2]*droppingLog)) {
	synctest.Test(t, func(t *testing.T) {
		log, a := memlog.New(), &testNetwork{t: t, members: map[string]*testMember{}}
		var members [2]*testMember
		var logs [2]*droppingLog
		for i, node := range []string{"a", "b"} {
			logs[i] = &droppingLog{Log: log}
			a.log = logs[i]
			v, err := a.join(node)
			if err != nil {
				t.Fatal(err)
			}
			defer v.Close()
			members[i] = v
		}
		time.Sleep(time.Minute)
		test(t, a, members, logs)
	})
}

func TestMemberThatAloneLosesTheLogIsIsolated(t *testing.T) {
	t.Parallel()
	withTwoMembers(t, func(t *testing.T, _ *testNetwork, members [2]*testMember, logs [2]*droppingLog) {
		logs[1].cut.Store(true)
		time.Sleep(1300 * time.Millisecond)
		if members[1].LogUnavailable() == 0 {
			t.Error("the outage is not noticed after 1.3 s")
		}
		time.Sleep(time.Second)
		if members[1].Isolation() == nil || members[0].Isolation() != nil {
			t.Errorf("isolation of the members: %v and %v, want only the second", members[0].Isolation(), members[1].Isolation())
		}
		if members[0].Peers()["b"].LogUnavailable == 0 {
			t.Error("the other member does not know of the outage")
		}
		time.Sleep(10 * time.Second)
		logs[1].cut.Store(false)
		time.Sleep(2 * time.Second)
		if members[1].Isolation() == nil {
			t.Error("an expelled process is not isolated")
		}
		time.Sleep(10 * time.Second)
		if err := members[1].Isolation(); err != nil || members[1].LogUnavailable() > 0 {
			t.Errorf("after it has joined again: %v", err)
		}
	})
}

// The members notice the start and the end of an outage at different times, depending on the phases of their probes and
// heartbeats. Different latencies make the phases drift, and outages of many lengths sample them.
func TestCommonOutageIsolatesNoMember(t *testing.T) {
	t.Parallel()
	withTwoMembers(t, func(t *testing.T, _ *testNetwork, members [2]*testMember, logs [2]*droppingLog) {
		logs[0].latency.Store(int64(7 * time.Millisecond))
		logs[1].latency.Store(int64(31 * time.Millisecond))
		random := rand.New(rand.NewPCG(1, 2))
		for round := range soaktest.Size(20, 300, 1000) {
			cut := round%2 == 0
			logs[0].cut.Store(cut)
			logs[1].cut.Store(cut)
			for step := range 300 + random.IntN(900) {
				time.Sleep(10 * time.Millisecond)
				if a, b := members[0].Isolation(), members[1].Isolation(); a != nil || b != nil {
					t.Fatalf("round %d (outage: %v), step %d: isolation of the members: %v and %v", round, cut, step, a, b)
				}
			}
		}
	})
}

func TestMemberThatAloneStaysWithoutTheLogIsIsolated(t *testing.T) {
	t.Parallel()
	withTwoMembers(t, func(t *testing.T, _ *testNetwork, members [2]*testMember, logs [2]*droppingLog) {
		logs[0].cut.Store(true)
		logs[1].cut.Store(true)
		time.Sleep(10 * time.Second)
		logs[0].cut.Store(false)
		time.Sleep(9 * time.Second)
		if err := members[1].Isolation(); err != nil {
			t.Errorf("while the other member still waits: %v", err)
		}
		time.Sleep(4 * time.Second)
		if a, b := members[0].Isolation(), members[1].Isolation(); a != nil || b == nil {
			t.Errorf("isolation of the members: %v and %v, want only the second", a, b)
		}
	})
}

func TestMemberThatReconnectsLateAfterACommonOutageStays(t *testing.T) {
	t.Parallel()
	withTwoMembers(t, func(t *testing.T, _ *testNetwork, _ [2]*testMember, logs [2]*droppingLog) {
		outage := func(lateBy time.Duration) (lost bool) {
			logs[0].cut.Store(true)
			logs[1].cut.Store(true)
			time.Sleep(5 * time.Second)
			logs[0].cut.Store(false)
			time.Sleep(lateBy)
			logs[1].cut.Store(false)
			time.Sleep(time.Minute)
			return slices.Contains(facts(t, logs[0].Log), "MemberLost")
		}
		if outage(9 * time.Second) {
			t.Error("a member that reconnected 9 s late was removed")
		}
		if !outage(15 * time.Second) {
			t.Error("a member that stayed without the log for 15 s was not removed")
		}
	})
}

func TestMemberThatFindsANewLeaderLateStays(t *testing.T) {
	t.Parallel()
	withTwoMembers(t, func(t *testing.T, _ *testNetwork, members [2]*testMember, logs [2]*droppingLog) {
		election := func(lateBy time.Duration) (lost bool) {
			logs[0].electedAt.Store(new(time.Now())) // The first member notices no outage.
			logs[1].electedAt.Store(new(time.Now()))
			logs[1].cut.Store(true)
			time.Sleep(lateBy)
			if err := members[1].Isolation(); (err != nil) != (lateBy > 10*time.Second) {
				t.Errorf("isolation after %v: %v", lateBy, err)
			}
			logs[1].cut.Store(false)
			time.Sleep(time.Minute)
			return slices.Contains(facts(t, logs[0].Log), "MemberLost")
		}
		if election(9 * time.Second) {
			t.Error("a member that found the leader 9 s late was removed")
		}
		if !election(15 * time.Second) {
			t.Error("a member that stayed without the log for 15 s was not removed")
		}
	})
}

func TestMemberThatReachesNothingIsIsolated(t *testing.T) {
	t.Parallel()
	withTwoMembers(t, func(t *testing.T, a *testNetwork, members [2]*testMember, logs [2]*droppingLog) {
		a.setMuted("b", true)
		logs[1].cut.Store(true)
		time.Sleep(2100 * time.Millisecond)
		if members[1].Isolation() == nil {
			t.Error("the member is not isolated")
		}
	})
}
