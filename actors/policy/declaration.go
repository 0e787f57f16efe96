package policy

import (
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var declaration = &declare.Entity{
	ValidID: declare.IsOneOf(ID),
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.PolicyChanged]{Rules: 1},
	},
	Commands: []declare.AnyCommand{
		declare.Command[*eventv1.ChangePolicy]{
			Rules:     1,
			UsesPools: func(c *eventv1.ChangePolicy) bool { return c.Policy != nil && c.Policy.RequireInvitation != nil },
			Downgrade: downgradeChangePolicy,
		},
		declare.Command[*eventv1.RequireInvitation]{
			Rules:     4,
			UsesPools: declare.Always[*eventv1.RequireInvitation],
		},
	},
	Refusals: map[string]error{
		"policy.ErrInvalid": ErrInvalid,
	},
}

func downgradeChangePolicy(c *eventv1.ChangePolicy, rules uint32) error {
	if rules < 7 && c.Policy.GetMinWorkerVersion() != "" {
		return declare.ErrUpgrading
	}
	if rules >= 4 {
		return nil
	}
	if c.Policy.GetRetentionMs() != 0 {
		return declare.ErrUpgrading
	}
	// An old member stores the new settings without checking them, and a replay would refuse invalid ones.
	return Validate(c.Policy)
}
