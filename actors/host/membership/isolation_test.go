package membership_test

import (
	"context"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
)

// droppingLog does not answer reads while it is cut, like a log behind a firewall that drops packets.
type droppingLog struct {
	events.Log
	cut atomic.Bool
}

func (l *droppingLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if l.cut.Load() {
		<-ctx.Done()
	}
	return l.Log.Read(ctx, stream, span)
}

// withTwoMembers runs a test on an idle cluster in which each member has its own connection to the log.
func withTwoMembers(t *testing.T, test func(t *testing.T, a *air, members [2]*voice, logs [2]*droppingLog)) {
	synctest.Test(t, func(t *testing.T) {
		log, a := memlog.New(), &air{t: t, heard: map[string]*voice{}}
		var members [2]*voice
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
	withTwoMembers(t, func(t *testing.T, _ *air, members [2]*voice, logs [2]*droppingLog) {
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

func TestOutageForAllIsolatesNobody(t *testing.T) {
	withTwoMembers(t, func(t *testing.T, _ *air, members [2]*voice, logs [2]*droppingLog) {
		for _, cut := range []bool{true, false} {
			logs[0].cut.Store(cut)
			logs[1].cut.Store(cut)
			for range 1000 {
				time.Sleep(10 * time.Millisecond)
				if members[0].Isolation() != nil || members[1].Isolation() != nil {
					t.Fatalf("isolated: %v and %v", members[0].Isolation(), members[1].Isolation())
				}
			}
		}
	})
}

func TestMemberThatReachesNothingIsIsolated(t *testing.T) {
	withTwoMembers(t, func(t *testing.T, a *air, members [2]*voice, logs [2]*droppingLog) {
		a.silence("b", true)
		logs[1].cut.Store(true)
		time.Sleep(2100 * time.Millisecond)
		if members[1].Isolation() == nil {
			t.Error("it is not isolated")
		}
	})
}
