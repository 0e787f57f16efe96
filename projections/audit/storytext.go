package audit

import (
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/internal/narrate"
	auditv1 "github.com/shardy-network/orchestrator/proto/shardy/audit/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Tell renders a job's story, as returned by [Explain], as lines of text. The lines contain
// untrusted strings (groups, reasons, tenants), so a caller that prints them on a terminal must
// remove control characters.
func Tell(s *auditv1.Story) []string {
	t := &storyWriter{s: s}
	standing := phrase.Of(s.Phase)
	if s.Phase == auditv1.JobPhase_JOB_PHASE_DEAD_LETTERED {
		standing = "a dead letter"
	}
	t.line("Job %s is %s.", s.Job, standing)
	t.blankLine()
	t.writeSubmission()
	t.writeSegments()
	for _, r := range s.Rounds {
		t.writeRound(r)
	}
	t.writeFinalState()
	if err := actors.Deleted(s.Deleted); err != nil {
		t.blankLine()
		t.line("The job cannot be run again, because %v (deletion %s).", err, s.Deleted.Deletion)
	}
	t.writeEvidence()
	t.list("Not proven by these records:", s.Unproven)
	return t.lines
}

// storyWriter accumulates the lines of text that [Tell] returns.
type storyWriter struct {
	s     *auditv1.Story
	lines []string
}

func (t *storyWriter) line(format string, args ...any) {
	t.lines = append(t.lines, fmt.Sprintf(format, args...))
}

func (t *storyWriter) blankLine() { t.lines = append(t.lines, "") }

func (t *storyWriter) list(heading string, items []string) {
	if len(items) == 0 {
		return
	}
	t.blankLine()
	t.line("%s", heading)
	for _, item := range items {
		t.line("  - %s", item)
	}
}

func (t *storyWriter) writeSubmission() {
	spec, p := t.s.GetSpec(), t.s.GetPolicy()
	if spec == nil {
		t.line("The records do not include the job's submission.")
		return
	}
	kind := spec.Kind
	if kind == eventv1.JobKind_JOB_KIND_UNSPECIFIED {
		kind = eventv1.JobKind_JOB_KIND_STANDARD
	}
	t.line("Tenant %q submitted it at %s as a %s job: module %s, input %s (%d bytes), fuel limit %d.",
		spec.Tenant, formatTime(t.s.SubmittedUs), phrase.Of(kind), shortHex(spec.Module), shortHex(spec.GetInput().GetSha256()),
		spec.GetInput().GetSize(), spec.FuelLimit)
	subject := "It"
	if of := spec.Segment; of != nil {
		t.line("It is segment %d of job %s. Its input and output are erased once they are no longer needed.", of.Index, of.Job)
		subject = "That job"
	}
	if spec.Pipeline != "" {
		t.line("%s is chunk %d of stage %d of pipeline %s.", subject, spec.Chunk, spec.Stage+1, spec.Pipeline)
	}
	if spec.Recomputation > 0 {
		t.line("It is recomputation %d of that chunk, because a worker that had computed it was caught or banned.", spec.Recomputation)
	}
	if spec.Replaces != "" {
		t.line("It is an edited copy of dead letter %s, which ended in round %d.", spec.Replaces, spec.ReplacedRound)
	}
	source := "the built-in policy"
	if p.GetVersion() > 0 {
		source = fmt.Sprintf("version %d of the deployment's policy", p.Version)
	}
	referee := "then the referee decides"
	if p.GetReferee() == eventv1.RefereeMode_REFEREE_MODE_NEVER {
		referee = "then the job is dead-lettered"
	}
	begin := phrase.Count(int(p.GetRedundancy()), "replica") + " at first"
	if p.GetInTurn() {
		begin = "one replica at a time"
	}
	t.line("It runs under %s: %s; a lead of %d decides; at most %s, %s; up to %s per slot.",
		source, begin, p.GetMargin(), phrase.Count(int(p.GetMaxReplicas()), "replica"),
		referee, phrase.Count(int(p.GetMaxAttempts()), "attempt"))
	if !p.GetRequireAttestation() {
		t.line("Its results do not have to be signed.")
	}
	if n := len(spec.Barred); n > 0 {
		t.line("It bars %s from computing it.", phrase.Count(n, "worker"))
	}
}

// maxListedSegments is the number of segments that the text of a story names.
const maxListedSegments = 20

func (t *storyWriter) writeSegments() {
	if !segment.Chained(t.s.Spec) {
		return
	}
	all := t.s.Segments
	t.blankLine()
	t.line("It runs in segments, each of which is a job with its own votes. It has recorded %d.", len(all))
	first := max(len(all)-maxListedSegments, 0)
	if first > 0 {
		t.line("  These are the latest; the JSON form lists all.")
	}
	for i, id := range all[first:] {
		t.line("  Segment %d is job %s.", first+i, id)
	}
}

func (t *storyWriter) writeRound(r *auditv1.Round) {
	if r.Round > 1 {
		t.blankLine()
		t.line("Round %d began at %s, when the job was %s.", r.Round, formatTime(r.AtUs), narrate.Action("requeued", r.By, r.Reason))
	}
	for _, w := range r.Waves {
		t.writeWave(w)
	}
	if r.Referee != nil {
		t.writeReferee(r.Referee)
	}
	if r.Verdict != nil {
		t.writeVerdict(r)
	}
}

func (t *storyWriter) writeWave(w *auditv1.Wave) {
	if segment.Chained(t.s.Spec) {
		return
	}
	t.blankLine()
	var slots []uint32
	for _, s := range w.Slots {
		if s.Spare == nil {
			slots = append(slots, s.Slot)
		}
	}
	t.line("%s.", capitalise(narrate.WaveOpened(w.Wave, narrate.Slots(slots), w.Why)))
	for _, s := range w.Slots {
		t.writeSlot(s)
	}
	if w.Tally != nil {
		t.writeTally(w.Tally)
	}
}

func (t *storyWriter) writeSlot(s *auditv1.Slot) {
	if s.Spare != nil {
		t.line("  %s.", capitalise(narrate.SpareOpened(s.Spare)))
	}
	if len(s.Attempts) == 0 {
		t.line("  Slot %d was never assigned. It %s.", s.Slot, slotEnd(s))
		return
	}
	for _, a := range s.Attempts {
		t.writeAttempt(s, a)
	}
	if s.Phase == auditv1.SlotPhase_SLOT_PHASE_DEAD_LETTERED {
		t.line("  Slot %d %s.", s.Slot, slotEnd(s))
	}
	if s.Superseded && s.Phase == auditv1.SlotPhase_SLOT_PHASE_RETURNED {
		t.line("  Slot %d was %s.", s.Slot, narrate.Abandoned(eventv1.SlotFailure_SLOT_FAILURE_SUPERSEDED))
	}
}

func slotEnd(s *auditv1.Slot) string {
	switch s.Phase {
	case auditv1.SlotPhase_SLOT_PHASE_DEAD_LETTERED:
		return "was " + narrate.Abandoned(s.Failure)
	case auditv1.SlotPhase_SLOT_PHASE_CANCELLED:
		return "was cancelled"
	}
	return "is waiting for a worker"
}

func (t *storyWriter) writeAttempt(s *auditv1.Slot, a *auditv1.Attempt) {
	var b strings.Builder
	fmt.Fprintf(&b, "  Slot %d, attempt %d: %s was assigned the task %s after submission", s.Slot, a.Attempt, workerText(a.Worker, a.Group), formatElapsed(a.DispatchedUs-t.s.SubmittedUs))
	last := a.DispatchedUs
	if a.AckedUs > 0 {
		fmt.Fprintf(&b, " and acknowledged it %s later", formatElapsed(a.AckedUs-last))
		last = a.AckedUs
	}
	took := formatElapsed(a.EndedUs - last)
	switch a.End {
	case auditv1.AttemptEnd_ATTEMPT_END_RETURNED:
		fmt.Fprintf(&b, ". After another %s it returned %s", took, resultText(a.Result))
	case auditv1.AttemptEnd_ATTEMPT_END_REJECTED:
		fmt.Fprintf(&b, ". After another %s its result was %s", took, narrate.Rejected(a.Reject, a.Detail))
	case auditv1.AttemptEnd_ATTEMPT_END_STRIPPED:
		fmt.Fprintf(&b, ". After another %s the task was %s", took, narrate.Revoked(a.Strip, a.Detail, a.Counts))
	case auditv1.AttemptEnd_ATTEMPT_END_CANCELLED:
		fmt.Fprintf(&b, ". After another %s the task was %s", took, narrate.Action("cancelled", "", a.Detail))
	default:
		b.WriteString(". The attempt has not ended")
	}
	b.WriteString(". ")
	b.WriteString(attemptEvidenceText(a))
	t.lines = append(t.lines, strings.TrimRight(b.String(), " "))
}

// attemptEvidenceText returns sentences that state whether the attempt's signature and placement
// are valid.
func attemptEvidenceText(a *auditv1.Attempt) string {
	var parts []string
	switch a.Result.GetSignature() {
	case auditv1.SignatureState_SIGNATURE_STATE_VERIFIED:
		parts = append(parts, "Signature verified.")
	case auditv1.SignatureState_SIGNATURE_STATE_WRONG:
		parts = append(parts, "ITS SIGNATURE IS WRONG.")
	case auditv1.SignatureState_SIGNATURE_STATE_ABSENT:
		parts = append(parts, "Unsigned.")
	}
	switch p := a.Placement; {
	case p == nil:
	case p.Fault != "":
		parts = append(parts, "WRONGLY PLACED: "+p.Fault+".")
	case p.Candidates == 1:
		parts = append(parts, "The worker was the only candidate.")
	default:
		parts = append(parts, fmt.Sprintf("The seed from log position %d selects this worker from %d candidates.", p.Head, p.Candidates))
	}
	return strings.Join(parts, " ")
}

func (t *storyWriter) writeTally(v *auditv1.Tally) {
	if len(v.Votes) == 0 {
		t.line("  Vote: no results.")
		return
	}
	for _, vote := range v.Votes {
		t.line("  Vote: %s (%s), %s, %s.", checksumText(vote.Checksum), narrate.RunStatus(vote.Status, vote.Misfit), narrate.Slots(vote.Slots), phrase.Count(int(vote.Groups), "identity group"))
	}
	if t.s.GetSpec().GetKind() == eventv1.JobKind_JOB_KIND_LITE_TEST {
		return // a ringer is decided by its known answer, not by the lead
	}
	decides := "is not enough"
	if v.Lead >= v.Margin {
		decides = "is enough"
	}
	t.line("  The required lead is %d. The lead is %d, which %s.", v.Margin, v.Lead, decides)
}

func (t *storyWriter) writeReferee(r *auditv1.Referee) {
	t.blankLine()
	t.line("At %s %s.", formatTime(r.AskedUs), narrate.RefereeRequested(r.Why))
	if r.AnsweredUs == 0 {
		t.line("It has not answered yet.")
		return
	}
	outcome := capitalise(narrate.Referee(r.Outcome, r.Detail, r.RefutedSlots))
	if r.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED {
		outcome += fmt.Sprintf(" and got %s (%s, %d fuel)", checksumText(r.Checksum), narrate.RunStatus(r.Status, r.Misfit), r.Fuel)
	}
	if r.AnsweredUs == r.AskedUs { // One command records both for a sample, after the run.
		t.line("%s. The call was recorded together with this outcome, so the log does not show how long the referee took.", outcome)
	} else {
		t.line("%s. This was recorded %s after the call.", outcome, formatElapsed(r.AnsweredUs-r.AskedUs))
	}
	if r.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED && len(r.Evidence) > 0 {
		t.line("These jobs hold the intermediate states that the workers signed for the start and end of that part: %s.", strings.Join(r.Evidence, ", "))
	}
}
