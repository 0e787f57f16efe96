package module

import (
	"fmt"

	"github.com/shardy-network/orchestrator/actors/internal/declare"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var declaration = &declare.Entity{
	ValidID: declare.IsHash,
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.ModuleAdmitted]{
			Rules: 1,
			Content: func(_ string, f *eventv1.ModuleAdmitted) declare.Content {
				return declare.Content{Blobs: []*eventv1.BlobRef{{Sha256: f.Name, Size: f.Size}, f.Source}}
			},
		},
		declare.Fact[*eventv1.ModuleRefused]{Rules: 1},
	},
	Commands: []declare.AnyCommand{
		declare.Command[*eventv1.AdmitModule]{Rules: 1, Downgrade: downgradeAdmitModule},
		declare.Command[*eventv1.RefuseModule]{Rules: 1},
	},
	Refusals: map[string]error{
		"module.ErrInvalid": ErrInvalid,
	},
}

func downgradeAdmitModule(c *eventv1.AdmitModule, rules uint32) error {
	if rules < 7 && c.Resumable {
		return fmt.Errorf("a resumable module: %w", declare.ErrUpgrading)
	}
	if rules < 4 {
		c.Source = nil
	}
	return nil
}
