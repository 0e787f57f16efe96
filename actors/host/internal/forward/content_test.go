package forward

import (
	"testing"

	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestHeldRequestDoesNotShareItsCommand(t *testing.T) {
	var run func()
	var sent uint64
	queue := SyncQueue{
		Sync: func() error { return nil },
		Send: func(t Transmission) { sent = t.Order.Command.GetReturnResult().GetToken() },
		Go:   func(f func()) { run = f },
	}
	result := &eventv1.ReturnResult{Token: 1}
	queue.Pass(Transmission{Order: &clusterv1.Order{Command: &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: result}}}})
	result.Token = 2
	run()
	if sent != 1 {
		t.Errorf("token %d was sent, want 1", sent)
	}
}
