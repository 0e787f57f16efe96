package audit

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/internal/narrate"
	auditv1 "github.com/shardy-network/orchestrator/proto/shardy/audit/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func (t *storyWriter) writeVerdict(r *auditv1.Round) {
	v := r.Verdict
	t.blankLine()
	if was := v.Corrects; was != nil {
		t.line("At %s, %s had been accepted, which was WRONG.", formatTime(was.AtUs), checksumText(was.Checksum))
	}
	switch v.DeadLetter {
	case eventv1.DeadLetterReason_DEAD_LETTER_REASON_UNSPECIFIED:
		size := ""
		if v.Output != nil {
			size = fmt.Sprintf(" and an output of %d bytes", v.Output.Size)
		}
		t.line("Verdict at %s: verified, %s with %d fuel%s.", formatTime(v.AtUs), checksumText(v.Checksum), v.Fuel, size)
	case eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED:
		if v.Misfit != 0 {
			t.line("Verdict at %s: the module's output violates the job's output specification: %s.", formatTime(v.AtUs), v.Detail)
			break
		}
		t.line("Verdict at %s: the module fails deterministically (%s).", formatTime(v.AtUs), phrase.Of(v.Status))
	case eventv1.DeadLetterReason_DEAD_LETTER_REASON_RINGER_FAILED:
		t.line("Verdict at %s: the ringer failed, because the result differs from the known answer.", formatTime(v.AtUs))
	default:
		t.line("Verdict at %s: none. The job was %s.", formatTime(v.AtUs), narrate.DeadLettered(v.DeadLetter, v.Detail))
	}
	if rule := ruleText(r); rule != "" {
		t.line("Rule: %s", rule)
	}
	if v.Basis != eventv1.VerdictBasis_VERDICT_BASIS_REFEREE && len(v.Checksum) > 0 && bytes.Equal(r.Referee.GetChecksum(), v.Checksum) {
		t.line("The referee has since confirmed this result.")
	}
	attempts := returnedAttempts(r)
	for _, n := range v.Agreeing {
		t.line("  Slot %d agreed: %s.", n, workerText(attempts[n].GetWorker(), attempts[n].GetGroup()))
	}
	for _, n := range v.Contradicted {
		t.line("  Slot %d is CONTRADICTED: %s %s.", n, workerText(attempts[n].GetWorker(), attempts[n].GetGroup()), signedText(attempts[n]))
	}
	if follows := consequenceText(v, t.s.GetSpec()); follows != "" {
		t.line("Consequence: %s", follows)
	}
}

// ruleText states the rule that decided the round and, for a quorum, the vote counts.
func ruleText(r *auditv1.Round) string {
	v := r.Verdict
	var last *auditv1.Tally
	for _, w := range r.Waves {
		if w.Tally != nil {
			last = w.Tally
		}
	}
	switch v.Basis {
	case eventv1.VerdictBasis_VERDICT_BASIS_QUORUM:
		votes := last.GetVotes()
		if len(votes) == 0 {
			return "a value wins when it leads all others by the margin."
		}
		against := uint32(0)
		if len(votes) > 1 {
			against = votes[1].Groups
		}
		return fmt.Sprintf("a value wins when it leads the runner-up by %s. The winner has %d and the runner-up has %d.%s",
			phrase.Count(int(last.Margin), "identity group"), votes[0].Groups, against, checkRateText(v.CheckedPerMillion))
	case eventv1.VerdictBasis_VERDICT_BASIS_REFEREE:
		if v.Corrects != nil && len(r.Referee.GetRefutedSlots()) > 0 {
			return "a spot check found part of the accepted result wrong, so the orchestrator's own run decides."
		}
		if v.Corrects != nil {
			return "a later check found the accepted result wrong, so the orchestrator's own run decides."
		}
		if r.Referee.GetOutcome() == eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED {
			return "no value had the required lead. The orchestrator ran part of the chunk and excluded the results that differ there; the remaining value then had the lead."
		}
		if r.Referee.GetDrawn() {
			return "the votes had decided, but the verdict was randomly selected for a check, so the orchestrator's own run decides."
		}
		if len(r.Waves) == 1 && len(r.Waves[0].Slots) == 0 {
			return "a segment can fail because of a wrong state, so the orchestrator's own run from the input decides."
		}
		if len(last.GetVotes()) > 0 && last.Lead >= last.Margin {
			return "the votes said that the module fails, which is checked before it is accepted, so the orchestrator's own run decides."
		}
		return "no value had the required lead, so the orchestrator's own run decides."
	case eventv1.VerdictBasis_VERDICT_BASIS_SEGMENTS:
		return "each segment continues from the verdict of the previous one, and the last one decides."
	case eventv1.VerdictBasis_VERDICT_BASIS_SINGLE:
		return "this policy accepts the result of a single identity group, so the result was not compared with any other."
	case eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_WORKER:
		return "a single result is accepted from a worker that has passed ten consecutive checks by the referee." + checkRateText(v.CheckedPerMillion)
	case eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_ANSWER:
		return fmt.Sprintf("the answer was known in advance (%s), and the result must equal it.", checksumText(v.KnownChecksum))
	}
	if v.DeadLetter == eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM {
		if v.Corrects != nil {
			return "a spot check found part of the accepted result wrong. The correct result is unknown, because no run of the whole chunk was completed."
		}
		if len(v.Contradicted) > 0 {
			return "no value had the required lead, and the referee did not run the whole chunk, so only the results refuted by its partial run are contradicted."
		}
		return "no value had the required lead, and there is no result from the referee, so no worker is contradicted."
	}
	return ""
}

// checkRateText returns a sentence for a verdict that the referee did not check, stating how often
// such verdicts are checked. It returns "" if perMillion is 0.
func checkRateText(perMillion uint32) string {
	if perMillion == 0 {
		return ""
	}
	return fmt.Sprintf(" The referee checks %s verdicts like it; this one was not selected.", allowance.Often(perMillion))
}

// returnedAttempts returns, by slot, the attempts of a round that returned a result.
func returnedAttempts(r *auditv1.Round) map[uint32]*auditv1.Attempt {
	out := make(map[uint32]*auditv1.Attempt)
	for _, w := range r.Waves {
		for _, s := range w.Slots {
			if n := len(s.Attempts); n > 0 && s.Attempts[n-1].End == auditv1.AttemptEnd_ATTEMPT_END_RETURNED {
				out[s.Slot] = s.Attempts[n-1]
			}
		}
	}
	return out
}

func signedText(a *auditv1.Attempt) string {
	verb := "returned"
	if a.GetResult().GetSignature() == auditv1.SignatureState_SIGNATURE_STATE_VERIFIED {
		verb = "signed"
	}
	return verb + " " + resultText(a.GetResult())
}

func consequenceText(v *auditv1.Verdict, spec *eventv1.JobSpec) string {
	bounded := spec.GetSampling() == eventv1.Sampling_SAMPLING_BOUNDED
	switch {
	case v.Basis == eventv1.VerdictBasis_VERDICT_BASIS_SINGLE && !bounded || v.Basis == eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_WORKER:
		return "the worker's record is unchanged, because the result was not compared with any other."
	case len(v.Agreeing) == 0 && len(v.Contradicted) == 0:
		return ""
	}
	var parts []string
	if n := len(v.Agreeing); n > 0 {
		parts = append(parts, fmt.Sprintf("%s counted as agreed", phrase.Count(n, "result")))
	}
	if n := len(v.Contradicted); n > 0 {
		parts = append(parts, fmt.Sprintf("%s counted as contradicted on the worker's record", phrase.Count(n, "result")))
	}
	return strings.Join(parts, ", ") + "."
}

func (t *storyWriter) writeFinalState() {
	s := t.s
	switch s.Phase {
	case auditv1.JobPhase_JOB_PHASE_CANCELLED:
		t.blankLine()
		t.line("At %s the job was %s. There is no verdict, and no worker is contradicted.", formatTime(s.DecidedUs), narrate.Action("cancelled", s.By, s.Reason))
	case auditv1.JobPhase_JOB_PHASE_DISCARDED:
		t.blankLine()
		t.line("The dead letter was %s.", narrate.Action("discarded", s.By, s.Reason))
		if s.ReplacedBy != "" {
			t.line("Job %s is an edited copy that replaces it.", s.ReplacedBy)
		}
	case auditv1.JobPhase_JOB_PHASE_OPEN:
		t.blankLine()
		t.line("There is no verdict yet.")
	}
}

func (t *storyWriter) writeEvidence() {
	e := t.s.GetEvidence()
	if e == nil {
		return
	}
	items := []string{fmt.Sprintf("%s read, log positions %d to %d.", phrase.Count(int(t.s.Records), "record"), t.s.FirstPosition, t.s.LastPosition)}
	again := fmt.Sprintf("%s replayed", phrase.Count(int(e.Commands-e.Undecidable), "command"))
	if e.FaultCount == 0 {
		again += ", reproducing exactly the recorded facts"
	}
	items = append(items, again+".")
	if e.Undecidable > 0 {
		items = append(items, fmt.Sprintf("%s could not be replayed: this build lacks the rules version, or the stream's state could not be rebuilt.", phrase.Count(int(e.Undecidable), "command")))
	}
	if e.Signatures > 0 {
		items = append(items, fmt.Sprintf("%s verified.", phrase.Count(int(e.Signatures), "signature")))
	}
	if e.Placements > 0 {
		items = append(items, fmt.Sprintf("%s recomputed from the seed.", phrase.Count(int(e.Placements), "placement")))
	}
	if e.Checksums > 0 {
		items = append(items, "The verdict's checksum matches its results.")
	}
	t.list("Evidence:", items)
	if e.FaultCount == 0 {
		return
	}
	var faults []string
	for _, f := range e.Faults {
		faults = append(faults, fmt.Sprintf("%s revision %d: %s: %s", f.Stream, f.Revision, f.Kind, f.Detail))
	}
	t.list(fmt.Sprintf("WRONG in %s:", phrase.Count(int(e.FaultCount), "place")), faults)
}

// unproven lists the claims that the story's records do not prove.
func unproven(s *auditv1.Story) []string {
	var out []string
	var v *auditv1.Verdict
	var referee *auditv1.Referee
	if n := len(s.Rounds); n > 0 {
		v, referee = s.Rounds[n-1].Verdict, s.Rounds[n-1].Referee
	}
	switch v.GetBasis() {
	case eventv1.VerdictBasis_VERDICT_BASIS_QUORUM:
		out = append(out, unprovenQuorum)
	case eventv1.VerdictBasis_VERDICT_BASIS_SINGLE, eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_WORKER:
		out = append(out, unprovenSingle)
	case eventv1.VerdictBasis_VERDICT_BASIS_REFEREE:
		if referee.GetOutcome() == eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED {
			out = append(out, unprovenQuorum)
		}
		out = append(out, unprovenReferee)
	case eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_ANSWER:
		out = append(out, "The origin of the known answer. The orchestrator took it from another job, which these records do not name.")
	case eventv1.VerdictBasis_VERDICT_BASIS_SEGMENTS:
		out = append(out, unprovenSegments)
	}
	if s.GetSpec().GetSegment().GetIndex() > 0 {
		out = append(out, "That the input is a correct state. It is the verdict of the previous segment.")
	}
	if e := s.GetEvidence(); e.GetUnsigned() > 0 {
		out = append(out, fmt.Sprintf("The sender of %s, for lack of a signature.", phrase.Count(int(e.Unsigned), "result")))
	}
	out = append(out,
		"That the identity groups are different people. Anyone can create keys, and the orchestrator assigned the groups.",
		"The times of the events. They come from the orchestrator's clock.",
		unprovenLog)
	return out
}

// These are entries of the list that unproven returns. They have names so that Check can recognise
// and remove those that a bundle proves.
const (
	unprovenQuorum   = "That the agreed result is correct. Workers that collude could agree on a wrong one. Run the module again to prove it."
	unprovenSingle   = "That the result is correct. It comes from a single worker. Run the module again to prove it."
	unprovenReferee  = "That the referee's result is correct. It comes from the orchestrator alone. Run the module again to prove it."
	unprovenSegments = "That the segments are correct. Their votes are in their own jobs (see audit replay). Run the module again to prove it."
	unprovenLog      = "That the log was never rewritten as a whole. Signed checkpoints prove this (see audit verify and audit bundle)."
)

// rerunProves lists the claims that are proven when a rerun of the module matches the verdict.
var rerunProves = []string{unprovenQuorum, unprovenSingle, unprovenReferee, unprovenSegments}
