package catalog

import (
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Deletion declares the entity type of package deletion. That package offers [Content] to other programs as its
// function Uses, so it imports this one, and cannot hold its own declaration as the other entity packages do.
var Deletion = &declare.Entity{
	ValidID: declare.IsEntityID,
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.DeletionRequested]{Rules: 4},
		declare.Fact[*eventv1.DeletionStarted]{Rules: 4},
		declare.Fact[*eventv1.ErasureAnnounced]{Rules: 4},
		declare.Fact[*eventv1.ErasureAcknowledged]{Rules: 4},
		declare.Fact[*eventv1.ErasureDecided]{Rules: 4},
		declare.Fact[*eventv1.ErasureCompleted]{Rules: 4},
		declare.Fact[*eventv1.DeletionFinished]{Rules: 4},
	},
	Commands: []declare.AnyCommand{
		declare.Command[*eventv1.RequestDeletion]{
			Rules: 4,
			Downgrade: func(c *eventv1.RequestDeletion, rules uint32) error {
				return checkPostponement(c.Request.GetRetries() != 0, rules)
			},
		},
		declare.Command[*eventv1.StartDeletion]{Rules: 4, Earlier: declare.Send},
		declare.Command[*eventv1.AnnounceErasure]{Rules: 4, Earlier: declare.Send},
		declare.Command[*eventv1.AcknowledgeErasure]{Rules: 4, Earlier: declare.Send},
		declare.Command[*eventv1.DecideErasure]{
			Rules:   4,
			Earlier: declare.Send,
			Downgrade: func(c *eventv1.DecideErasure, rules uint32) error {
				if rules < 8 {
					c.Totals = nil
				}
				return nil
			},
		},
		declare.Command[*eventv1.CompleteErasure]{
			Rules:   4,
			Earlier: declare.Send,
			Downgrade: func(c *eventv1.CompleteErasure, rules uint32) error {
				return checkPostponement(c.Incomplete, rules)
			},
		},
		declare.Command[*eventv1.FinishDeletion]{
			Rules:   4,
			Earlier: declare.Send,
			Downgrade: func(c *eventv1.FinishDeletion, rules uint32) error {
				return checkPostponement(c.Incomplete, rules)
			},
		},
	},
}

// checkPostponement keeps incomplete deletions from members that would report them as finished and never retry them.
func checkPostponement(used bool, rules uint32) error {
	if used && rules < 8 {
		return declare.ErrUpgrading
	}
	return nil
}
