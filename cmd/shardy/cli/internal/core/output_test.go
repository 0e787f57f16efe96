package core

import (
	"encoding/json"
	"strings"
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// TestMessageToMap checks each rule of JSON.md for messages.
func TestMessageToMap(t *testing.T) {
	m := &operatorv1.Job{
		Id: "j", State: operatorv1.JobState_JOB_STATE_DEAD_LETTERED, SubmittedUs: 1 << 60, Wave: 1,
		Spec:       &eventv1.JobSpec{Module: []byte{0xab, 0xcd}, Kind: 99},
		DeadLetter: &eventv1.JobDeadLettered{Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM, Agreeing: []uint32{1, 2}},
	}
	got, err := json.Marshal(MessageToMap(m.ProtoReflect()))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`"state":"dead_lettered"`, `"submitted_us":1152921504606846976`, `"module":"abcd"`, `"kind":"99"`,
		`"agreeing":[1,2]`, `"reason":"no_quorum"`, `"slots":[]`, `"decided_us":0`, `"tenant":""`,
	} {
		if !strings.Contains(string(got), want) {
			t.Errorf("%s is not in %s", want, got)
		}
	}
	for _, not := range []string{`"verdict"`, `"policy"`} {
		if strings.Contains(string(got), not) {
			t.Errorf("%s is in %s", not, got)
		}
	}
	got, err = json.Marshal(PopulatedFieldsToMap((&eventv1.Command{AtUs: 5, Kind: &eventv1.Command_AckTask{AckTask: &eventv1.AckTask{}}}).ProtoReflect()))
	if err != nil || string(got) != `{"ack_task":{},"at_us":5}` {
		t.Errorf("a command is %s, %v", got, err)
	}
}
