package narrate

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// No fact is shown as raw JSON, not even an empty one, which a damaged log may contain.
func TestEveryFactHasDescription(t *testing.T) {
	for _, name := range events.Types() {
		f, err := events.NewFact(name)
		if err != nil {
			t.Fatal(err)
		}
		text := Fact(f).String()
		if strings.TrimSpace(text) == "" || strings.HasPrefix(text, "{") {
			t.Errorf("%s is described as %q", name, text)
		}
	}
}

func TestFact(t *testing.T) {
	key := make([]byte, 32)
	key[0] = 0xab
	for _, c := range []struct {
		fact proto.Message
		want string
	}{
		{
			&eventv1.ReplicaReturned{Slot: 2, Worker: key, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: 1234567, RunMs: 1500, Output: &eventv1.BlobRef{Size: 2048}},
			"slot 2: worker ab000000 returned ok, 1 234 567 fuel, 2 KiB, in 1.5 s",
		},
		{
			&eventv1.ReplicaReturned{Slot: 2, Worker: key, Status: eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL},
			"slot 2: worker ab000000 returned out of fuel, 0 fuel",
		},
		{
			&eventv1.TaskVerified{Checksum: []byte{1, 2, 3, 4, 5}, Agreeing: []uint32{0, 2, 3}, Contradicted: []uint32{1}, Basis: eventv1.VerdictBasis_VERDICT_BASIS_QUORUM},
			"verified by quorum: 3 agree, 1 contradicted; checksum 01020304",
		},
		{
			&eventv1.ConsensusMismatch{Wave: 1, Votes: []*eventv1.Vote{{Checksum: []byte{1}, Slots: []uint32{0}}, {Checksum: []byte{2}, Slots: []uint32{1}}}},
			"wave 1 does not agree: slot 0 returned 01; slot 1 returned 02",
		},
		{
			&eventv1.JobDeadLettered{Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM, Detail: "five results, no two alike"},
			"dead-lettered: no quorum (five results, no two alike)",
		},
		{&eventv1.AssignmentStripped{Attempt: 2, Reason: 99}, "attempt 2 was revoked: unknown (99); this does not count towards the attempt limit"},
		{
			&eventv1.JobsSettled{Stage: 1, Jobs: []*eventv1.SettledJob{{Verified: true}, {Verified: true, Reused: "j"}, {}}},
			"stage 2: 2 chunks verified (1 reused), 1 failed",
		},
		{
			&eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{{Verified: true}, {Corrected: true}}},
			"stage 1: 1 chunk verified, 1 failed; 1 earlier outcome replaced",
		},
		{&eventv1.RefereeRequested{Again: true, Sample: "p"}, "selected for a check by pipeline p"},
		{
			&eventv1.WorkersDistrusted{Workers: [][]byte{{1}, {2}, {3}, {4}, {5}, {6}, {7}}},
			"no longer trusts the results of 7 workers: 01, 02, 03, 04, 05 and 2 more",
		},
		{&eventv1.PipelineResumed{By: "ann", Retries: true}, "resumed by ann; the failed chunks are retried"},
		{&eventv1.WaveOpened{Wave: 2, FirstSlot: 2, Slots: 2, Why: "results differ"}, "wave 2 opened slots 2 to 3 (results differ)"},
	} {
		if got := Fact(c.fact).String(); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", events.TypeOf(c.fact), got, c.want)
		}
	}
}

func TestSlots(t *testing.T) {
	ten := []uint32{9, 8, 7, 6, 5, 4, 3, 2, 1, 0}
	for _, c := range []struct{ got, want string }{
		{Slots(nil), "no slots"},
		{Slots(ten[:1]), "slot 9"},
		{Slots(ten[:2]), "slots 8 and 9"},
		{Slots(ten), "slots 0, 1, 2, 3, 4, 5, 6, 7, 8 and 9"},
		{FirstSlots(ten[:8]), "slots 2, 3, 4, 5, 6, 7, 8 and 9"},
		{FirstSlots(ten), "slots 0, 1, 2, 3, 4, 5, 6, 7 and 2 more"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}
