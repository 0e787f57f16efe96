package cluster_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/cluster"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestRulesAreThoseOfTheOldestMember(t *testing.T) {
	t.Parallel()
	var s cluster.State
	for _, join := range []struct {
		node            string
		announced, want uint32
	}{{"a", actors.Rules + 1, actors.Rules}, {"b", 0, 3}, {"c", actors.Rules, 3}, {"b", actors.Rules, actors.Rules}} {
		var err error
		s, err = cluster.Evolve(s, &eventv1.MemberJoined{Who: &eventv1.MemberId{Node: join.node, Run: 1}, Rules: join.announced})
		if err != nil || s.Rules() != join.want {
			t.Errorf("after %+v: version %d, %v", join, s.Rules(), err)
		}
	}
}
