package deployment

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These errors are the refusals of the commands that record backups and restores.
var (
	ErrNoDestination = errors.New("a backup must name its destination")
	ErrRestore       = errors.New("a restore must have a checkpoint of the events that it keeps")
)

// decideBackup records a backup or a restore with the time of its command.
func decideBackup(cmd *eventv1.Command) (actors.Decision, error) {
	var fact events.Fact
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_StartBackup:
		if k.StartBackup.GetDestination() == "" {
			return actors.Decision{}, ErrNoDestination
		}
		fact = &eventv1.BackupStarted{AtUs: cmd.AtUs, By: k.StartBackup.By, Destination: k.StartBackup.Destination}
	case *eventv1.Command_CompleteBackup:
		if k.CompleteBackup.GetBackup().GetDestination() == "" {
			return actors.Decision{}, ErrNoDestination
		}
		completed := proto.CloneOf(k.CompleteBackup.Backup)
		completed.AtUs, fact = cmd.AtUs, completed
	case *eventv1.Command_RestoreDeployment:
		restored := proto.CloneOf(k.RestoreDeployment.GetRestore())
		head, err := checkpoint.Read(restored.GetCheckpoint())
		if err != nil || uint64(head.Size) != restored.Size || string(head.Root[:]) != string(restored.Root) {
			return actors.Decision{}, ErrRestore
		}
		restored.AtUs, fact = cmd.AtUs, restored
	default:
		return actors.Decision{}, fmt.Errorf("deployment: %w: %T", actors.ErrUnknownCommand, cmd.Kind)
	}
	return actors.Decision{Facts: []events.Fact{fact}}, nil
}
