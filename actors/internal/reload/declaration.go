package reload

import (
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var declaration = &declare.Entity{
	ValidID: declare.IsHash,
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.ConfigReloaded]{Rules: 4},
	},
	Commands: []declare.AnyCommand{
		declare.Command[*eventv1.RecordReload]{Rules: 4},
	},
	Refusals: map[string]error{
		"reload.ErrInvalid": ErrInvalid,
	},
}
