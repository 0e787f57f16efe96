package agent

import (
	"slices"
	"testing"
	"time"

	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

func TestLongUploadHoldsNoWaitingTasks(t *testing.T) {
	tt := queueTinyTasks(t, Config{Runner: &stubRunner{}, Runners: 1}, [32]byte{}, 2)
	uploading, waiting := tt.byToken[0], tt.byToken[1]
	uploading.result = new(workerv1.TaskResult)
	uploading.output = make([]byte, maxSpareBytes+1)
	tt.outputs = len(uploading.output)
	tt.holdForUpload(uploading)
	if late, _ := tt.lateTasks(time.Now()); !slices.Equal(late, []*heldTask{waiting}) || tt.pause.wantsTasks() {
		t.Errorf("%d tasks are handed back; the worker wants more: %t", len(late), tt.pause.wantsTasks())
	}
	tt.cancel([]uint64{0})
	if late, _ := tt.lateTasks(time.Now()); len(late) > 0 || !tt.pause.wantsTasks() {
		t.Errorf("after the upload, %d tasks are handed back; the worker wants more: %t", len(late), tt.pause.wantsTasks())
	}
}
