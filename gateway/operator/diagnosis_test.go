package operator_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestStandardErrorIsHiddenFromViewers(t *testing.T) {
	const secret = "the tenant's record"
	w := operatortest.Start(t, configWithTokens())
	module, alice, eye := w.Module(t), dial(w, "alice"), dial(w, "eye")
	w.Do(func(w *operatortest.World, task actors.Task) {
		w.Host.Tell(actors.SlotAddress(task.Job, task.Slot), &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: &eventv1.ReturnResult{
			Token: task.Token, Status: eventv1.ResultStatus_RESULT_STATUS_TRAP, Attestation: bytes.Repeat([]byte{1}, 64),
			Diagnosis: &eventv1.Diagnosis{Cause: "exit status 3", Stderr: secret},
		}}}, nil)
	})
	id := submit(t, alice, newJob(module, "input"))[0]
	await(t, alice, []string{id}, operatorv1.JobState_JOB_STATE_DEAD_LETTERED)
	check := func(what string, response any, err error, wantSecret bool) {
		t.Helper()
		if text := fmt.Sprint(response); err != nil || !strings.Contains(text, "exit status 3") || strings.Contains(text, secret) != wantSecret {
			t.Errorf("%s: %v, %v; standard error expected: %t", what, text, err, wantSecret)
		}
	}
	read := func(c clients, inJob, inEvents bool) {
		t.Helper()
		job, err := c.GetJob(t.Context(), &operatorv1.GetJobRequest{Id: id})
		check("GetJob", job, err, inJob)
		letter, err := c.DescribeDeadLetter(t.Context(), &operatorv1.DescribeDeadLetterRequest{Id: id})
		check("DescribeDeadLetter", letter, err, inJob)
		for _, stream := range []string{"job-" + id, "assignment-" + id + "-0"} {
			events, err := readEvents(t, c, &operatorv1.ReadEventsRequest{Stream: stream})
			check(stream, events, err, inEvents)
		}
	}
	read(alice, true, false)
	read(eye, false, false)
	_, err := alice.DiscardDeadLetters(t.Context(), &operatorv1.DiscardDeadLettersRequest{
		Which: &operatorv1.DiscardDeadLettersRequest_Ids{Ids: &operatorv1.DeadLetterIds{Ids: []string{id}}}, Reason: "bad input",
	})
	if err != nil {
		t.Fatal(err)
	}
	read(alice, true, true)
	read(eye, false, false)
}
