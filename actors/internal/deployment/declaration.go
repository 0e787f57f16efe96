package deployment

import (
	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var declaration = &declare.Entity{
	ValidID:   declare.IsOneOf("identity", "origin", actors.BackupsAddress.ID, actors.RestoresAddress.ID, actors.HorizonAddress.ID),
	Unsharded: true,
	Facts: []declare.AnyFact{
		declare.Fact[*eventv1.DeploymentIdentified]{Rules: 4},
		declare.Fact[*eventv1.BackupStarted]{Rules: 4},
		declare.Fact[*eventv1.BackupCompleted]{Rules: 4},
		declare.Fact[*eventv1.DeploymentRestored]{Rules: 4},
		declare.Fact[*eventv1.HorizonMoved]{Rules: 8},
	},
	// IdentifyDeployment and RestoreDeployment are decided before a process joins its cluster.
	Commands: []declare.AnyCommand{
		declare.Command[*eventv1.IdentifyDeployment]{Rules: 4, Earlier: declare.Send},
		declare.Command[*eventv1.StartBackup]{Rules: 4},
		declare.Command[*eventv1.CompleteBackup]{Rules: 4},
		declare.Command[*eventv1.RestoreDeployment]{Rules: 4, Earlier: declare.Send},
		declare.Command[*eventv1.MoveHorizon]{Rules: 8},
	},
	Refusals: map[string]error{
		"deployment.ErrNoDestination": ErrNoDestination,
		"deployment.ErrRestore":       ErrRestore,
		"deployment.ErrHorizon":       ErrHorizon,
		"deployment.ErrInvalid":       ErrInvalid,
		"deployment.ErrIdentified":    ErrIdentified,
	},
}
