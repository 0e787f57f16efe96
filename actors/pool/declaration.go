package pool

import (
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var declaration = &declare.Entity{
	ValidID: declare.IsHash,
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.PoolCreated]{Rules: 4},
		declare.Fact[*eventv1.PoolChanged]{Rules: 4},
		declare.Fact[*eventv1.PoolInvitationIssued]{Rules: 4},
		declare.Fact[*eventv1.PoolInvitationRevoked]{Rules: 4},
		declare.Fact[*eventv1.PoolWorkerEnrolled]{Rules: 4},
		declare.Fact[*eventv1.PoolWorkerRemoved]{Rules: 4},
	},
	Commands: []declare.AnyCommand{
		declare.Command[*eventv1.CreatePool]{Rules: 4, UsesPools: declare.Always[*eventv1.CreatePool]},
		declare.Command[*eventv1.ChangePool]{Rules: 4, UsesPools: declare.Always[*eventv1.ChangePool]},
		declare.Command[*eventv1.IssueInvitation]{Rules: 4, UsesPools: declare.Always[*eventv1.IssueInvitation]},
		declare.Command[*eventv1.RevokeInvitation]{Rules: 4, UsesPools: declare.Always[*eventv1.RevokeInvitation]},
		declare.Command[*eventv1.EnrolWorker]{Rules: 4, UsesPools: declare.Always[*eventv1.EnrolWorker]},
		declare.Command[*eventv1.RemoveWorker]{Rules: 4, UsesPools: declare.Always[*eventv1.RemoveWorker]},
	},
	Refusals: map[string]error{
		"pool.ErrMalformedInvitation": ErrMalformedInvitation,
		"pool.ErrInvalid":             ErrInvalid,
		"pool.ErrNotFound":            ErrNotFound,
		"pool.ErrExists":              ErrExists,
		"pool.ErrFull":                ErrFull,
		"pool.ErrNotMember":           ErrNotMember,
		"pool.ErrNoInvitation":        ErrNoInvitation,
		"pool.ErrExpired":             ErrExpired,
		"pool.ErrUsed":                ErrUsed,
		"pool.ErrRevoked":             ErrRevoked,
		"pool.ErrRemoved":             ErrRemoved,
	},
}
