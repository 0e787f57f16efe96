package audittest

import (
	"encoding/binary"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Scenes holds one scenario for each way in which a job can end. Play runs the scenario and returns
// the job's ID.
var Scenes = []struct {
	Name string
	Play func(*World) string
}{
	{"verified", func(w *World) string {
		id := w.Submit(true)
		w.Work()
		return id
	}},
	{"liar", func(w *World) string {
		id := w.Submit(true)
		w.Lie("a lie")
		w.Work()
		return id
	}},
	{"referee", func(w *World) string {
		id := w.Submitted(func(s *eventv1.SubmitJob) { s.Policy.MaxReplicas = 3 })
		w.Lie("one")
		w.Lie("two")
		w.Work()
		w.Refereed()
		return id
	}},
	{"refuted", func(w *World) string {
		id := w.Submitted(func(s *eventv1.SubmitJob) { s.Policy.MaxReplicas, s.Policy.Redundancy = 4, 4 })
		w.Lie("one")
		w.Lie("two")
		w.Work()
		w.Refute()
		return id
	}},
	{"refuted_in_vain", func(w *World) string {
		id := w.Submitted(func(s *eventv1.SubmitJob) { s.Policy.MaxReplicas = 2 })
		w.Lie("one")
		w.Work()
		w.Refute()
		w.Referees = nil
		w.Do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_RecordReferee{RecordReferee: &eventv1.RecordReferee{
			Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: "the run timed out",
		}}})
		return id
	}},
	{"part_right", func(w *World) string { return w.spotCheck(w.Submit(true), true) }},
	{"part_wrong", func(w *World) string {
		id := w.spotCheck(w.submitWithCollusion(), false)
		w.Refereed()
		return id
	}},
	{"part_wrong_in_vain", func(w *World) string {
		id := w.spotCheck(w.submitWithCollusion(), false)
		for range 2 {
			w.Do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_RecordReferee{RecordReferee: &eventv1.RecordReferee{
				Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: "the run timed out",
			}}})
		}
		w.Referees = nil
		return id
	}},
	{"no_budget", func(w *World) string {
		id := w.Submitted(func(s *eventv1.SubmitJob) { s.Policy.MaxReplicas = 2 })
		w.Lie("one")
		w.Work()
		w.Referees = nil
		w.Do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_RecordReferee{RecordReferee: &eventv1.RecordReferee{
			Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET, Detail: "the budget for this minute is exhausted",
		}}})
		return id
	}},
	{"module_fails", func(w *World) string {
		id := w.Submit(true)
		for len(w.Tasks) > 0 {
			t := w.Take(0)
			w.Ack(t)
			w.Fail(t, eventv1.ResultStatus_RESULT_STATUS_TRAP)
		}
		return id
	}},
	{"exhausted", func(w *World) string {
		id := w.Submitted(func(s *eventv1.SubmitJob) { s.Policy.MaxAttempts = 2 })
		for len(w.Tasks) > 0 {
			w.Expire(w.Take(0))
		}
		return id
	}},
	{"requeued", func(w *World) string {
		id := w.Submitted(func(s *eventv1.SubmitJob) {
			s.Policy.MaxReplicas, s.Policy.Referee = 2, eventv1.RefereeMode_REFEREE_MODE_NEVER
		})
		w.Lie("a lie")
		w.Work()
		w.Do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_RequeueJob{RequeueJob: &eventv1.RequeueJob{By: "ops", Reason: "a worker was banned"}}})
		w.Work()
		return id
	}},
	{"ringer_passed", func(w *World) string { return w.Ringer("out of ringer") }},
	{"ringer_failed", func(w *World) string { return w.Ringer("a guess") }},
	{"stress", func(w *World) string {
		id := w.Submitted(func(s *eventv1.SubmitJob) {
			s.Spec.Kind = eventv1.JobKind_JOB_KIND_STRESS
			s.Policy = Rules(false)
			s.Policy.Redundancy, s.Policy.Margin, s.Policy.MaxReplicas = 1, 1, 1
		})
		t := w.Take(0)
		w.Ack(t)
		w.Answer(t, "out", func(c *eventv1.ReturnResult) { c.Attestation = nil })
		return id
	}},
	{"troubles", func(w *World) string {
		id := w.Submit(true)
		t := w.Take(0)
		w.Expire(t)
		t = w.Take(0)
		w.Do(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_StripSlot{StripSlot: &eventv1.StripSlot{
			Token: t.Token, Reason: eventv1.StripReason_STRIP_REASON_NOT_RESUMED,
		}}})
		t = w.Take(0)
		w.Ack(t)
		w.Answer(t, "out", func(c *eventv1.ReturnResult) {
			c.Attestation[0] ^= 1
			c.Reject, c.Detail = eventv1.RejectReason_REJECT_REASON_SIGNATURE, "not the worker's signature"
		})
		w.Work()
		return id
	}},
	{"spare", func(w *World) string {
		id := w.Submit(true)
		late := func(t actors.Task) *eventv1.Lateness {
			w.Ack(t)
			return &eventv1.Lateness{Worker: t.Worker, ElapsedMs: 2500, UsualMs: 40, Groups: 8}
		}
		t := w.Take(1)
		w.Do(actors.SlotAddress(id, t.Slot), &eventv1.Command{Kind: &eventv1.Command_TakeBackSlot{TakeBackSlot: &eventv1.TakeBackSlot{Lateness: late(t)}}})
		t = w.Take(0)
		w.Do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_OpenSpare{OpenSpare: &eventv1.OpenSpare{LateSlot: t.Slot, Lateness: late(t)}}})
		w.Work()
		return id
	}},
	{"open", func(w *World) string {
		id := w.Submit(true)
		t := w.Take(0)
		w.Ack(t)
		w.Answer(t, "out of "+id, nil)
		w.Ack(w.Take(0))
		return id
	}},
	{"edited", func(w *World) string {
		dead := w.Submitted(func(s *eventv1.SubmitJob) { s.Policy.MaxReplicas, s.Policy.Redundancy, s.Policy.Margin = 1, 1, 1 })
		t := w.Take(0)
		w.Fail(t, eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL)
		id := w.Submitted(func(s *eventv1.SubmitJob) {
			s.Spec.Replaces, s.Spec.ReplacedRound, s.Spec.FuelLimit = dead, 1, 2_000_000
		})
		w.Do(actors.JobAddress(dead), &eventv1.Command{Kind: &eventv1.Command_DiscardJob{DiscardJob: &eventv1.DiscardJob{
			By: "ops", Reason: "more fuel", ReplacedBy: id, Round: 1,
		}}})
		w.Work()
		return id
	}},
	{"replaced", func(w *World) string {
		dead := w.Submitted(func(s *eventv1.SubmitJob) { s.Policy.MaxReplicas, s.Policy.Redundancy, s.Policy.Margin = 1, 1, 1 })
		w.Fail(w.Take(0), eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL)
		w.Do(actors.JobAddress(dead), &eventv1.Command{Kind: &eventv1.Command_DiscardJob{DiscardJob: &eventv1.DiscardJob{
			By: "ops", Reason: "more fuel", ReplacedBy: events.DeriveEntityID([]byte("its edit")), Round: 1,
		}}})
		return dead
	}},
	{"cancelled", func(w *World) string {
		id := w.Submit(true)
		w.Do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: "alice", Reason: "wrong input"}}})
		w.Tasks = nil
		return id
	}},
}

// Scene runs the named scene in a new World, and returns the World and the job's ID.
func Scene(t testing.TB, name string) (*World, string) {
	t.Helper()
	for _, s := range Scenes {
		if s.Name == name {
			w := New(t)
			return w, s.Play(w)
		}
	}
	t.Fatalf("no scene %q", name)
	return nil, ""
}

// Submitted submits a job after applying change to the command, and returns the job's ID.
func (w *World) Submitted(change func(*eventv1.SubmitJob)) string {
	w.count++
	s := &eventv1.SubmitJob{Spec: w.Spec(), Policy: Rules(true)}
	change(s)
	id := events.DeriveEntityID(binary.BigEndian.AppendUint64(nil, w.count), []byte("scene"))
	w.Do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: s}})
	return id
}

// Lie makes the worker of the next task sign and report the given wrong output.
func (w *World) Lie(output string) {
	t := w.Take(0)
	w.Ack(t)
	w.Answer(t, output, nil)
}

// submitWithCollusion submits a job whose workers all sign the same wrong result.
func (w *World) submitWithCollusion() string {
	id := w.Submit(true)
	for len(w.Tasks) > 0 {
		w.Lie("a lie")
	}
	return id
}

// spotCheck finishes a job and then records the outcome of a spot check on it, which passes if
// right is set.
func (w *World) spotCheck(id string, right bool) string {
	w.Work()
	w.Do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_ReviewJob{ReviewJob: &eventv1.ReviewJob{Spots: make([]byte, 32)}}})
	c := &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_PART_RIGHT, Detail: "8 workgroups of 1024"}
	if !right {
		c.Outcome, c.RefutedSlots = eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED, w.Referees[0].Candidates[0].Slots
	}
	w.Referees = nil
	w.Do(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_RecordReferee{RecordReferee: c}})
	return id
}

// Fail makes the worker of t report a signed result with the given status and an empty output.
func (w *World) Fail(t actors.Task, status eventv1.ResultStatus) {
	w.Answer(t, "", func(c *eventv1.ReturnResult) {
		spec := w.SpecOf(t)
		c.Status = status
		c.Attestation = proof.Statement{
			Job: t.Job, Slot: t.Slot, Token: t.Token, Module: [32]byte(spec.Module), Input: [32]byte(spec.Input.Sha256),
			Status: status, Fuel: c.Fuel, Output: [32]byte(c.Output.Sha256),
		}.Sign(w.Key(t))
	})
}

// Ringer submits a ringer (a job whose answer is already known), makes its worker report answer,
// and returns the job's ID. The correct answer is "out of ringer".
func (w *World) Ringer(answer string) string {
	known := proof.Checksum(eventv1.ResultStatus_RESULT_STATUS_OK, 500, [32]byte(w.Blob([]byte("out of ringer")).Sha256))
	id := w.Submitted(func(s *eventv1.SubmitJob) {
		s.Spec.Kind, s.Spec.KnownChecksum, s.FirstSlot = eventv1.JobKind_JOB_KIND_LITE_TEST, known[:], 1
		s.Spec.Barred = []*eventv1.Party{{Worker: Public(w.Workers[9]), Group: "j"}}
		s.Policy.Redundancy, s.Policy.Margin, s.Policy.MaxReplicas = 1, 1, 1
		s.Policy.Referee = eventv1.RefereeMode_REFEREE_MODE_NEVER
	})
	t := w.Take(0)
	w.Ack(t)
	w.Answer(t, answer, nil)
	return id
}
