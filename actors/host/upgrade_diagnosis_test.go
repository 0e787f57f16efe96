package host

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestDiagnosesWaitForUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradingCluster(t, 1)
		defer u.close()
		p := u.members[0]
		p.onDeliver = func(task actors.Task) {
			p.host.Tell(actors.SlotAddress(task.Job, task.Slot), &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: &eventv1.ReturnResult{
				Token: task.Token, Status: eventv1.ResultStatus_RESULT_STATUS_TRAP, Diagnosis: &eventv1.Diagnosis{Cause: "exit status 3"},
			}}}, nil)
		}
		p.addWorkers(2)
		for n, want := range []string{"", "exit status 3"} {
			id := p.submit(n)
			time.Sleep(time.Second)
			if s := p.state(id); s.DeadLetter == nil || s.Diagnosis().GetCause() != want {
				t.Errorf("rules version %d: dead letter %v with the diagnosis %v, want %q", u.rules, s.DeadLetter, s.Diagnosis(), want)
			}
			u.setRules(actors.Rules)
		}
	})
}
