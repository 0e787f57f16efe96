package deployment_test

import (
	"bytes"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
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
