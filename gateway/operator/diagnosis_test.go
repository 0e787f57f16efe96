package operator_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const secret = "the tenant's record"

// trapWithSecret reports a trap whose cause and standard error both contain the secret.
func trapWithSecret(w *operatortest.World, task actors.Task) {
	w.Host.Tell(actors.SlotAddress(task.Job, task.Slot), &eventv1.Command{Kind: &eventv1.Command_ReturnResult{ReturnResult: &eventv1.ReturnResult{
		Token: task.Token, Status: eventv1.ResultStatus_RESULT_STATUS_TRAP, Attestation: bytes.Repeat([]byte{1}, 64),
		Diagnosis: &eventv1.Diagnosis{Cause: "exit status 3, after writing to /a failed: " + secret + " failed: only /tmp is writable", Stderr: secret},
	}}}, nil)
}

func TestFailedChunksHideThePathFromViewers(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	w.Do(trapWithSecret)
	p := submitTexts(t, w, &eventv1.PipelineSpec{}, "a")
	p.awaitState(failedPipeline, 1)
	for token, wantSecret := range map[string]bool{"alice": true, "eye": false} {
		res, err := p.outcomes(token).ListFailedChunks(t.Context(), &operatorv1.ListFailedChunksRequest{Id: p.id})
		if err != nil || len(res.Chunks) != 1 || strings.Contains(res.Chunks[0].Cause, secret) != wantSecret {
			t.Errorf("%s: %v, %v", token, res, err)
		}
	}
}

func TestJobHasTheRefereesDiagnosis(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	id := events.DeriveEntityID([]byte("refereed"))
	drafts, err := events.Encode(events.Origin{ID: [16]byte{1}}, []events.Fact{
		&eventv1.JobSubmitted{Spec: new(eventv1.JobSpec), Policy: new(eventv1.JobPolicy), Slots: 2},
		&eventv1.ReplicaReturned{Status: eventv1.ResultStatus_RESULT_STATUS_TRAP, Diagnosis: &eventv1.Diagnosis{Cause: "forged"}},
		&eventv1.RefereeRequested{},
		&eventv1.RefereeDecided{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Diagnosis: &eventv1.Diagnosis{Cause: "exit status 3"}},
		&eventv1.JobDeadLettered{Agreeing: []uint32{0}},
	})
	if err == nil {
		_, err = w.Log.Append(t.Context(), actors.JobAddress(id).Stream(), events.Any, drafts...)
	}
	if err != nil {
		t.Fatal(err)
	}
	res, err := dial(w, "ops").GetJob(t.Context(), &operatorv1.GetJobRequest{Id: id})
	if res.GetJob().GetDiagnosis().GetCause() != "exit status 3" {
		t.Errorf("got %v, %v", res, err)
	}
}

func TestStandardErrorIsHiddenFromViewers(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	module, alice, eye := w.Module(t), dial(w, "alice"), dial(w, "eye")
	w.Do(trapWithSecret)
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
		check("GetJob's diagnosis", job.GetJob().GetDiagnosis(), err, inJob)
		letter, err := c.DescribeDeadLetter(t.Context(), &operatorv1.DescribeDeadLetterRequest{Id: id})
		check("DescribeDeadLetter", letter, err, inJob)
		check("DescribeDeadLetter's diagnosis", letter.GetJob().GetDiagnosis(), err, inJob)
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
