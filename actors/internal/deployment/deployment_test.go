package deployment_test

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/actors/internal/deployment"
	"github.com/shardy-network/orchestrator/actors/story"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestALogIsIdentifiedOnce(t *testing.T) {
	first, second := bytes.Repeat([]byte{1}, 16), bytes.Repeat([]byte{2}, 16)
	story.Of(t, &deployment.EntityType, "identity").
		When(&eventv1.IdentifyDeployment{Id: first[:15]}).Refuses(deployment.ErrInvalid).
		When(&eventv1.TakeShard{}).Refuses(actors.ErrUnknownCommand).
		When(&eventv1.IdentifyDeployment{Id: first}).Then(&eventv1.DeploymentIdentified{Id: first}).
		When(&eventv1.IdentifyDeployment{Id: second}).Refuses(deployment.ErrIdentified)
}

func TestBackupsAndRestoresGetTheTimeOfTheirCommand(t *testing.T) {
	head := checkpoint.Head{Origin: "shardy/0/restore-00", Size: 7, Root: [32]byte{1}}
	signed, err := checkpoint.Sign(head, ed25519.NewKeyFromSeed(make([]byte, 32)))
	if err != nil {
		t.Fatal(err)
	}
	restore := func(size uint64) *eventv1.Command {
		return &eventv1.Command{Kind: &eventv1.Command_RestoreDeployment{RestoreDeployment: &eventv1.RestoreDeployment{
			Restore: &eventv1.DeploymentRestored{AtUs: 1, Size: size, Root: head.Root[:], Checkpoint: signed},
		}}}
	}
	for _, c := range []struct {
		command *eventv1.Command
		refusal error
	}{
		{&eventv1.Command{Kind: &eventv1.Command_StartBackup{StartBackup: &eventv1.StartBackup{Destination: "/b"}}}, nil},
		{&eventv1.Command{Kind: &eventv1.Command_StartBackup{}}, deployment.ErrNoDestination},
		{&eventv1.Command{Kind: &eventv1.Command_CompleteBackup{CompleteBackup: &eventv1.CompleteBackup{Backup: &eventv1.BackupCompleted{AtUs: 1, Destination: "/b"}}}}, nil},
		{&eventv1.Command{Kind: &eventv1.Command_CompleteBackup{}}, deployment.ErrNoDestination},
		{restore(7), nil},
		{restore(8), deployment.ErrRestore},
		{&eventv1.Command{Kind: &eventv1.Command_RestoreDeployment{}}, deployment.ErrRestore},
	} {
		c.command.AtUs = 42
		d, err := deployment.Decide(deployment.State{}, c.command)
		if !errors.Is(err, c.refusal) || err == nil && d.Facts[0].(interface{ GetAtUs() int64 }).GetAtUs() != 42 {
			t.Errorf("%v: got %v, %v; want the refusal %v", c.command, d.Facts, err, c.refusal)
		}
	}
}
