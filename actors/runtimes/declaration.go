package runtimes

import (
	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var declaration = &declare.Entity{
	ValidID: declare.IsOneOf(actors.RuntimesAddress.ID),
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.RuntimeAdded]{Rules: 4},
	},
	Commands: []declare.AnyCommand{
		declare.Command[*eventv1.AddRuntime]{Rules: 4},
	},
	Refusals: map[string]error{
		"runtimes.ErrInvalid": ErrInvalid,
	},
}
