package dashboard

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/segment/longchunk"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/internal/narrate"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ballot shows the vote in a job's current round: each worker's result and the verdict.
type ballot struct {
	Verdict richText // one sentence
	Tone    tone
	Groups  []ballotGroup
	Margin  uint32
	Empty   emptyState
}

// ballotGroup is a set of identical results.
type ballotGroup struct {
	Checksum string // abbreviated
	Full     string
	Status   string
	Groups   string  // number of identity groups that returned this result
	Standing badge   // agrees, contradicted or undecided
	Share    float64 // percentage of all votes
	Results  []ballotResult
}

// ballotResult is one worker's result.
type ballotResult struct {
	Key      string
	Slot     uint32
	Worker   string
	Full     string
	Href     string // link to the worker; empty if the viewer may not see workers
	Group    string
	Checksum string
	Took     string
	Fuel     string
	Size     string
	Status   string
	Attested bool
	Standing badge
	Ban      *form // set only for a contradicted result
}

// newBallot tallies the results of the current round. If hidden is true, output sizes are withheld.
func newBallot(j *readmodel.Job, staff, hidden bool) ballot {
	b := ballot{Margin: j.Policy.GetMargin(), Tone: toneRunning}
	b.Verdict, b.Tone = verdictSummary(j, staff)
	var votes uint32
	for _, v := range j.Votes {
		votes += v.Groups
	}
	for i := range j.Votes {
		v := &j.Votes[i]
		g := ballotGroup{
			Checksum: shortKey(v.Checksum), Full: hex.EncodeToString(v.Checksum), Status: narrate.RunStatus(v.Status, v.Misfit),
			Groups: phrase.Count(int(v.Groups), "identity group"), Standing: voteStanding(j, v),
		}
		if votes > 0 {
			g.Share = 100 * float64(v.Groups) / float64(votes)
		}
		for _, s := range j.Assignments {
			for k := range s.Attempts {
				a := &s.Attempts[k]
				if s.Round == j.Round && a.Outcome == readmodel.OutcomeReturned && slices.Contains(v.Slots, a.Slot) {
					g.Results = append(g.Results, newBallotResult(a, g.Standing, staff, hidden))
				}
			}
		}
		b.Groups = append(b.Groups, g)
	}
	b.Empty = emptyState{Title: "No result yet", Text: "Results are compared by a checksum of their status, fuel and output."}
	return b
}

func newBallotResult(a *readmodel.Attempt, s badge, staff, hidden bool) ballotResult {
	v := ballotResult{
		Key: fmt.Sprintf("%d", a.Slot), Slot: a.Slot, Worker: shortKey(a.Worker), Full: hex.EncodeToString(a.Worker), Group: sanitize(phrase.Clip(a.Group, 48)),
		Checksum: shortKey(a.Checksum), Took: "–", Fuel: formatCount(a.Fuel), Size: "hidden until decided", Status: narrate.RunStatus(a.Status, a.Misfit),
		Attested: a.Attested, Standing: s,
	}
	if staff {
		v.Href = linkWorker(a.Worker)
	} else {
		v.Group = ""
	}
	if a.RunMs > 0 {
		v.Took = formatDuration(time.Duration(a.RunMs) * time.Millisecond)
	}
	switch {
	case a.Status != eventv1.ResultStatus_RESULT_STATUS_OK:
		v.Size = "none"
	case !hidden:
		v.Size = formatBytes(a.Output.GetSize())
	}
	return v
}

const contradictedText = "contradicted"

// voteStanding returns a badge that shows whether the vote agrees with the verdict.
func voteStanding(j *readmodel.Job, v *readmodel.Vote) badge {
	switch {
	case v.Decided:
		return badge{toneVerified, "agrees"}
	case j.Verdict != nil && !bytes.Equal(v.Checksum, j.Verdict.Checksum):
		return badge{toneDead, contradictedText}
	case slices.Contains(j.DeadLetter.GetContradicted(), v.Slots[0]):
		return badge{toneDead, contradictedText}
	case slices.Contains(j.DeadLetter.GetAgreeing(), v.Slots[0]):
		return badge{toneDead, "agrees: " + narrate.RunStatus(v.Status, v.Misfit)}
	case j.State == operatorv1.JobState_JOB_STATE_OPEN:
		return badge{toneRunning, "undecided"}
	}
	return badge{toneWaiting, "no verdict"}
}

// verdictSummary describes the verdict: its basis, its margin and the workers that it contradicts.
func verdictSummary(j *readmodel.Job, staff bool) (richText, tone) {
	if v := j.Verdict; v != nil && j.State == operatorv1.JobState_JOB_STATE_VERIFIED {
		s := richText{textf("%s.", verdictBasis(j))}
		if len(v.Contradicted) > 0 {
			s = append(s, contradictedWorkers(j, v.Contradicted, staff)...)
		}
		return s, toneVerified
	}
	switch j.State {
	case operatorv1.JobState_JOB_STATE_DEAD_LETTERED:
		if f := j.DeadLetter; f.GetReason() == eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED {
			s := richText{textf("The module failed: %s reported %q.", phrase.Count(len(f.Agreeing), "result"), narrate.RunStatus(f.Status, f.Misfit))}
			if j.SegmentJobs != nil {
				s = richText{textf("The module failed with %q.", narrate.RunStatus(f.Status, f.Misfit))}
			}
			if len(f.Contradicted) > 0 {
				s = append(s, contradictedWorkers(j, f.Contradicted, staff)...)
			}
			return s, toneDead
		}
		s := richText{textf("No verdict: %s%s.", phrase.Of(j.Reason), prefixed(": ", strings.TrimSuffix(j.Detail, ".")))}
		if wrong := j.DeadLetter.GetContradicted(); len(wrong) > 0 {
			s = append(s, contradictedWorkers(j, wrong, staff)...)
		}
		return s, toneDead
	case operatorv1.JobState_JOB_STATE_CANCELLED, operatorv1.JobState_JOB_STATE_DISCARDED:
		return richText{textf("%s%s%s.", titleCase(phrase.Of(j.State)), prefixed(" by ", j.By), prefixed(": ", strings.TrimSuffix(j.Detail, ".")))}, toneWaiting
	}
	switch {
	case j.Refereeing:
		return richText{textf("The referee is computing the chunk, because the results were inconclusive or the job was selected for a check.")}, toneMismatch
	case j.SegmentJobs != nil:
		return richText{textf("The chunk has computed %s.", longchunk.Text(j.Progress))}, toneRunning
	case len(j.Votes) > 1:
		return richText{textf("The results differ: one result must lead the next by %d. %s.", j.Policy.GetMargin(), openSlots(j))}, toneMismatch
	case len(j.Votes) == 1:
		return richText{textf("%s so far, no disagreement; %s needed. %s.", titleCase(phrase.Count(int(j.Returned), "result")), phrase.Count(int(j.Policy.GetMargin()), "identity group"), openSlots(j))}, toneRunning
	}
	return richText{textf("No result yet. %s.", openSlots(j))}, toneRunning
}

func verdictBasis(j *readmodel.Job) string {
	v := j.Verdict
	switch v.Basis {
	case eventv1.VerdictBasis_VERDICT_BASIS_QUORUM:
		lead, of := voteLead(j.Votes)
		s := fmt.Sprintf("Verified by quorum: %d of %s agree, with a lead of %d %s (%d needed)", len(v.Agreeing),
			phrase.Count(len(v.Agreeing)+len(v.Contradicted), "result"), lead, of, j.Policy.GetMargin())
		if v.CheckedPerMillion > 0 {
			s += fmt.Sprintf("; the referee checks %s such verdicts", allowance.Often(v.CheckedPerMillion))
		}
		return s
	case eventv1.VerdictBasis_VERDICT_BASIS_REFEREE:
		if v.Corrects {
			return "Corrected by the referee: the result that the vote had accepted was wrong"
		}
		computed := "the chunk"
		if j.Referee.GetOutcome() == eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED {
			computed = "a part of the chunk"
		}
		return fmt.Sprintf("Verified by the referee, which computed %s itself: %s", computed, narrate.Agreement(len(v.Agreeing), len(v.Contradicted)))
	case eventv1.VerdictBasis_VERDICT_BASIS_SINGLE:
		if j.Spec.GetSampling() == eventv1.Sampling_SAMPLING_BOUNDED {
			return "Accepted from one worker; the pipeline completes only when the referee's sample has established its bound"
		}
		return "Accepted from one worker, because results of stress jobs are not compared"
	case eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_WORKER:
		return fmt.Sprintf("Accepted from one worker whose results the referee has often confirmed; the referee checks %s such results", allowance.Often(v.CheckedPerMillion))
	case eventv1.VerdictBasis_VERDICT_BASIS_SEGMENTS:
		return "Verified by the verdicts of its segments"
	case eventv1.VerdictBasis_VERDICT_BASIS_KNOWN_ANSWER:
		return "The worker returned the known answer; this job was a ringer that tested the worker"
	}
	return "Verified by " + phrase.Of(v.Basis)
}

// voteLead returns the number of identity groups by which the first vote leads the second, and
// "group" or "groups" to match.
func voteLead(votes []readmodel.Vote) (uint32, string) {
	var n uint32
	if len(votes) > 0 {
		n = votes[0].Groups
	}
	if len(votes) > 1 {
		n -= min(n, votes[1].Groups)
	}
	if n == 1 {
		return n, "group"
	}
	return n, "groups"
}

func openSlots(j *readmodel.Job) string {
	open := 0
	for _, s := range j.Assignments {
		switch s.State {
		case readmodel.SlotWaiting, readmodel.SlotDispatched, readmodel.SlotRunning:
			open++
		}
	}
	if open == 0 {
		return "No slot is open"
	}
	return titleCase(phrase.Count(open, "slot")) + " open"
}

// contradictedWorkers lists the workers whose results in the given slots were contradicted.
func contradictedWorkers(j *readmodel.Job, slots []uint32, staff bool) richText {
	s := richText{textf(" Contradicted: ")}
	n := 0
	for _, as := range j.Assignments {
		for i := range as.Attempts {
			a := &as.Attempts[i]
			if a.Outcome != readmodel.OutcomeReturned || as.Round != j.Round || !slices.Contains(slots, a.Slot) {
				continue
			}
			if n > 0 {
				s = append(s, textf(", "))
			}
			if n++; n > 6 {
				return append(s, textf("%d more.", len(slots)-6))
			}
			w := workerSpan(a.Worker)
			if !staff {
				w.Href = ""
			}
			s = append(s, w)
		}
	}
	if n == 0 {
		return append(s, textf("%s.", narrate.FirstSlots(slots)))
	}
	return append(s, textf("."))
}
