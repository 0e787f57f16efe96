package allowance

import (
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var declaration = &declare.Entity{
	ValidID:   func(node string) bool { return node != "" }, // The operator chooses the names of nodes.
	Unsharded: true,
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.DrawsOpened]{
			Rules: 3,
			Describe: func(*eventv1.DrawsOpened) string {
				return "a new key now selects verdicts for checks; the previous key is revealed"
			},
		},
		declare.Fact[*eventv1.AllowanceNoted]{
			Rules: 3,
			Describe: func(f *eventv1.AllowanceNoted) string {
				return "the allowance for wrong results changed: " + phrase.Count(len(f.Accounts), "account")
			},
		},
	},
	Commands: []declare.AnyCommand{
		declare.Command[*eventv1.OpenDraws]{Rules: 3},
		declare.Command[*eventv1.NoteAllowance]{Rules: 3},
	},
	Refusals: map[string]error{
		"allowance.ErrWrongKey": ErrWrongKey,
		"allowance.ErrInvalid":  ErrInvalid,
	},
}
