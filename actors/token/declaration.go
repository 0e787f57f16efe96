package token

import (
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var declaration = &declare.Entity{
	ValidID: declare.IsHash,
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.TokenCreated]{
			Rules: 4,
			Secrets: func(f *eventv1.TokenCreated) declare.Secrets {
				return declare.Secrets{TokenHash: &f.TokenSha256}
			},
		},
		declare.Fact[*eventv1.TokenRevoked]{
			Rules: 4,
			Secrets: func(f *eventv1.TokenRevoked) declare.Secrets {
				return declare.Secrets{TokenHash: &f.TokenSha256}
			},
		},
	},
	Commands: []declare.AnyCommand{
		declare.Command[*eventv1.CreateToken]{
			Rules: 4,
			Secrets: func(c *eventv1.CreateToken) declare.Secrets {
				return declare.Secrets{TokenHash: &c.TokenSha256}
			},
		},
		declare.Command[*eventv1.RevokeToken]{
			Rules: 4,
			Secrets: func(c *eventv1.RevokeToken) declare.Secrets {
				return declare.Secrets{TokenHash: &c.FileSha256}
			},
		},
	},
	Refusals: map[string]error{
		"token.ErrInvalid":   ErrInvalid,
		"token.ErrExists":    ErrExists,
		"token.ErrNotFound":  ErrNotFound,
		"token.ErrTooMany":   ErrTooMany,
		"token.ErrLastAdmin": ErrLastAdmin,
		"token.ErrStale":     ErrStale,
	},
}
