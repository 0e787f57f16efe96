package shard

import (
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var declaration = &declare.Entity{
	ValidID:   declare.IsNumber,
	Unsharded: true,
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.ShardTaken]{
			Rules: 1,
			Describe: func(f *eventv1.ShardTaken) string {
				return "shard acquired by " + f.Node
			},
		},
	},
	Commands: []declare.AnyCommand{
		declare.Command[*eventv1.TakeShard]{Rules: 1},
	},
	Refusals: map[string]error{
		"shard.ErrInvalid": ErrInvalid,
	},
}
