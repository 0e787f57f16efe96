package cluster

import (
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var declaration = &declare.Entity{
	ValidID:   declare.IsOneOf(ID),
	Unsharded: true,
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.MemberJoined]{
			Rules: 3,
			Describe: func(f *eventv1.MemberJoined) string {
				return f.Who.GetNode() + " joined the cluster"
			},
		},
		declare.Fact[*eventv1.MemberDoubted]{
			Rules: 3,
			Describe: func(f *eventv1.MemberDoubted) string {
				return f.By.GetNode() + " suspects that " + f.Who.GetNode() + " has failed"
			},
		},
		declare.Fact[*eventv1.MemberConfirmed]{
			Rules: 3,
			Describe: func(f *eventv1.MemberConfirmed) string {
				return f.Who.GetNode() + " responded and is no longer suspected"
			},
		},
		declare.Fact[*eventv1.MemberLost]{
			Rules: 3,
			Describe: func(f *eventv1.MemberLost) string {
				return f.Who.GetNode() + " did not respond and was declared lost by " + f.By.GetNode()
			},
		},
		declare.Fact[*eventv1.MemberLeft]{
			Rules: 3,
			Describe: func(f *eventv1.MemberLeft) string {
				return f.Who.GetNode() + " left the cluster"
			},
		},
	},
	Commands: []declare.AnyCommand{
		declare.Command[*eventv1.WatchMembers]{Rules: 3},
		declare.Command[*eventv1.LeaveCluster]{Rules: 3},
	},
	Refusals: map[string]error{
		"cluster.ErrInvalid":  ErrInvalid,
		"cluster.ErrNoMember": ErrNoMember,
	},
}
