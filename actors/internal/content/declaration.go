package content

import (
	"encoding/hex"

	"github.com/shardy-network/orchestrator/actors/internal/declare"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var declaration = &declare.Entity{
	ValidID: declare.IsHash,
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.ContentClaimed]{
			Rules:   4,
			Content: claimedContent,
			Describe: func(f *eventv1.ContentClaimed) string {
				return "uploaded for " + f.Owner
			},
		},
		declare.Fact[*eventv1.ClaimReleased]{Rules: 4},
	},
	Commands: []declare.AnyCommand{
		// Uploads must work during an upgrade. An old member refuses this entity type, which the sender tolerates.
		declare.Command[*eventv1.ClaimContent]{Rules: 4, Earlier: declare.Send, Downgrade: downgradeClaimContent},
		declare.Command[*eventv1.ReleaseClaim]{Rules: 4, Earlier: declare.Send},
	},
	Refusals: map[string]error{
		"content.ErrNoOwner": ErrNoOwner,
	},
}

func claimedContent(id string, f *eventv1.ContentClaimed) declare.Content {
	sum, _ := hex.DecodeString(id) // A malformed hash is ignored by the caller.
	return declare.Content{Blobs: []*eventv1.BlobRef{{Sha256: sum, Size: f.Size}}}
}

func downgradeClaimContent(c *eventv1.ClaimContent, rules uint32) error {
	if rules < 5 {
		c.Pipeline = ""
	}
	if rules < 4 {
		c.Size = 0
	}
	return nil
}
