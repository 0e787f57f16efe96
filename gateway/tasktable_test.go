package gateway

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
)

// The lock is released between the decision to send a task and sendTask, so a recall can arrive there.
func TestTaskThatIsAboutToBeSentDidNotComeWithTheWorker(t *testing.T) {
	t.Parallel()
	acked := actors.Task{Token: 1, Acked: true}
	for name, c := range map[string]struct {
		add  func(*workState)
		want bool
	}{
		"resumed":        {add: func(ws *workState) { ws.addTaskLocked(&task{Task: acked}) }, want: true},
		"unacknowledged": {add: func(ws *workState) { ws.addTaskLocked(&task{Task: actors.Task{Token: 1}}) }},
		"restored":       {add: func(ws *workState) { ws.addNewTask(acked) }},
		"unsent":         {add: func(ws *workState) { ws.addTaskLocked(&task{Task: acked, unsent: true}) }},
		"taken for sending": {add: func(ws *workState) {
			ws.addTaskLocked(&task{Task: acked, unsent: true})
			ws.tasks.takeUnsent()
		}},
	} {
		ws := &workState{workerConn: &workerConn{gw: new(Gateway)}, welcomed: true}
		c.add(ws)
		if got := ws.tasks.get(1).cameWithWorker(); got != c.want {
			t.Errorf("%s: cameWithWorker() = %t, want %t", name, got, c.want)
		}
	}
}
