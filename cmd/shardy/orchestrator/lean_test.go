package orchestrator

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/operator"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestDeletionsFallToAFullMember(t *testing.T) {
	seats := map[rune]*eventv1.MemberJoined{
		'F': {Rules: actors.Rules},
		'l': {Rules: actors.Rules, Lean: true},
		'o': {Rules: horizon.Rules - 1, Lean: true},
	}
	for members, want := range map[string]string{"lFlF": "1", "Fl": "0", "FF": "", "ll": "", "Flo": ""} {
		var s cluster.State
		for i, kind := range members {
			s.Members = append(s.Members, cluster.Member{Run: cluster.Run{Node: strconv.Itoa(i)}, Seat: seats[kind]})
		}
		if got := deletionLeader(s); got != want {
			t.Errorf("among %s, the leader is %q, want %q", members, got, want)
		}
	}
}

func TestQuestionTakesTheFirstAnswer(t *testing.T) {
	for _, c := range []struct {
		fullAfter, ownTakes time.Duration
		want                string
	}{
		{fullAfter: 0, ownTakes: time.Hour, want: "full"},
		{fullAfter: 10 * time.Second, ownTakes: time.Hour, want: "full"},
		{fullAfter: time.Hour, ownTakes: 10 * time.Second, want: "own"},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			h := leanHoldings{
				ownIsLive: func() bool { return false },
				full: func(context.Context, *clusterv1.Query) (*clusterv1.QueryAnswer, error) {
					if time.Since(began) < c.fullAfter {
						return nil, operator.ErrNoFullNode
					}
					return &clusterv1.QueryAnswer{User: "full"}, nil
				},
				own: func(ctx context.Context, _ *clusterv1.Query) (*clusterv1.QueryAnswer, error) {
					return &clusterv1.QueryAnswer{User: "own"}, ctxtime.Sleep(ctx, c.ownTakes-time.Since(began))
				},
			}
			got, err := h.User(t.Context(), [32]byte{}, nil)
			if took := time.Since(began); got != c.want || err != nil || took > 2*min(c.fullAfter, c.ownTakes) {
				t.Errorf("%+v: got %q, %v after %s", c, got, err, took)
			}
		})
	}
}
