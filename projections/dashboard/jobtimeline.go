package dashboard

import (
	"fmt"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/internal/narrate"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// timeline shows a job's attempts on one time axis. Horizontal positions are percentages, so the
// drawing can have any width without scaling its text. Vertical positions are in pixels.
type timeline struct {
	Height  int
	Top     int // y coordinate where the lanes start
	Bottom  int // y coordinate where the lanes end
	Marks   []timeMark
	Lanes   []lane
	Ticks   []axisTick
	Omitted int // number of oldest attempts that are not drawn
	Summary string
}

// timeMark marks an event of the whole job, such as the start of a wave or the verdict.
type timeMark struct {
	At   float64
	Y    int // y coordinate of the label
	Text string
	Tone tone
	End  bool // draw the label left of the mark
}

// lane is the row of one attempt in a timeline.
type lane struct {
	Y       int // y coordinate of the label
	Key     string
	Name    string // slot and attempt numbers
	Worker  string
	Href    string
	Outcome badge
	Waiting timeBar // from dispatch to the acknowledgement, or to the end if there was none
	Running timeBar // from the acknowledgement to the end
	Title   string  // tooltip and text for screen readers
}

// timeBar is a period in a lane. A zero width means that the period did not occur.
type timeBar struct{ X, Y, W float64 }

const (
	laneHeight  = 40
	markHeight  = 15
	maxLanes    = 40
	minBarWidth = 0.6 // in percent; keeps very short periods visible
)

// slotAttempt is an attempt with the round and wave of its slot.
type slotAttempt struct {
	readmodel.Attempt
	Round, Wave uint32
	Spare       *eventv1.SpareOpened // set if the slot is a spare
}

func slotAttempts(j *readmodel.Job) []slotAttempt {
	var all []slotAttempt
	for _, s := range j.Assignments {
		for _, a := range s.Attempts {
			all = append(all, slotAttempt{a, s.Round, s.Wave, s.Spare})
		}
	}
	slices.SortStableFunc(all, func(a, b slotAttempt) int { return a.Dispatched.Compare(b.Dispatched) })
	return all
}

// newTimeline lays out the attempts of j as of now.
func newTimeline(j *readmodel.Job, now time.Time) timeline {
	all := slotAttempts(j)
	var t timeline
	if len(all) > maxLanes {
		t.Omitted = len(all) - maxLanes
		all = all[t.Omitted:]
	}
	marks := timeMarks(j, all, t.Omitted > 0)
	var busy []interval
	for _, m := range marks {
		busy = append(busy, interval{m.us, m.us})
	}
	for _, a := range all {
		busy = append(busy, interval{a.Dispatched.UnixMicro(), attemptEnd(a, now).UnixMicro()})
	}
	if j.State == operatorv1.JobState_JOB_STATE_OPEN && len(busy) > 0 {
		busy = append(busy, interval{now.UnixMicro(), now.UnixMicro()})
	}
	x := newAxis(busy)
	rows := t.placeMarks(marks, x)
	t.Top = rows*markHeight + 8
	for i, a := range all {
		t.Lanes = append(t.Lanes, newLane(a, x, t.Top+i*laneHeight, now))
	}
	t.Bottom = t.Top + len(all)*laneHeight
	t.Height = t.Bottom + 22
	t.Ticks = x.ticks()
	t.Summary = timelineSummary(j, all)
	return t
}

func timelineSummary(j *readmodel.Job, all []slotAttempt) string {
	lost := 0
	for _, a := range all {
		if a.Outcome.Lost() {
			lost++
		}
	}
	s := fmt.Sprintf("%s in %s, %d lost", phrase.Count(int(j.Attempts), "attempt"), phrase.Count(max(len(j.Waves), 1), "wave"), lost)
	if !j.Decided.IsZero() {
		s += fmt.Sprintf("; %s after %s", phrase.Of(j.State), formatDuration(j.Decided.Sub(j.Submitted)))
	}
	return s + ". The attempts table has the same data."
}

// attemptEnd returns the time at which an attempt ended, or now if it is still running.
func attemptEnd(a slotAttempt, now time.Time) time.Time {
	if !a.Ended.IsZero() {
		return a.Ended
	}
	if now.Before(a.Dispatched) {
		return a.Dispatched
	}
	return now
}

// momentMark is a timeMark before layout. Its time us is in Unix microseconds.
type momentMark struct {
	us   int64
	text string
	tone tone
}

// timeMarks returns the job-wide events to mark on its timeline: the submission, each later round
// and wave, and the outcome. If cut is true, the timeline omits the oldest attempts, and timeMarks
// omits the events before the first attempt that is drawn.
func timeMarks(j *readmodel.Job, drawn []slotAttempt, cut bool) []momentMark {
	marks := []momentMark{{j.Submitted.UnixMicro(), "submitted", toneQuiet}}
	for i, w := range j.Waves {
		switch {
		case i == 0:
		case w.Wave == 1:
			marks = append(marks, momentMark{w.Opened.UnixMicro(), fmt.Sprintf("round %d", w.Round), toneRunning})
		default:
			marks = append(marks, momentMark{w.Opened.UnixMicro(), fmt.Sprintf("wave %d", w.Wave), toneMismatch})
		}
	}
	if !j.Decided.IsZero() {
		b := jobBadge(j.State)
		marks = append(marks, momentMark{j.Decided.UnixMicro(), phrase.Of(j.State), b.Tone})
	}
	if !cut || len(drawn) == 0 {
		return marks
	}
	from := drawn[0].Dispatched.UnixMicro()
	return slices.DeleteFunc(marks, func(m momentMark) bool { return m.us < from })
}

// placeMarks adds the markers of job-wide events to t, moving labels that would overlap to separate
// rows. It returns the number of rows.
func (t *timeline) placeMarks(marks []momentMark, x axis) (rows int) {
	const labelWidth, limit = 26.0, 4 // label width in percent on a narrow page, and maximum number of rows
	type span struct{ from, to float64 }
	var taken [limit][]span
	for _, m := range marks {
		at := x.at(m.us)
		mark := timeMark{At: at, Text: m.text, Tone: m.tone, End: at > 60}
		s := span{at, at + labelWidth}
		if mark.End {
			s = span{at - labelWidth, at}
		}
		row := 0
		for row < limit-1 && slices.ContainsFunc(taken[row], func(o span) bool { return s.from < o.to && o.from < s.to }) {
			row++
		}
		taken[row] = append(taken[row], s)
		rows = max(rows, row+1)
		mark.Y = row*markHeight + 11
		t.Marks = append(t.Marks, mark)
	}
	return rows
}

func newLane(a slotAttempt, x axis, top int, now time.Time) lane {
	l := lane{
		Y: top + 14, Key: fmt.Sprintf("%d-%d", a.Slot, a.Attempt.Attempt), Name: fmt.Sprintf("slot %d · attempt %d", a.Slot, a.Attempt.Attempt),
		Worker: narrate.ShortHex(a.Worker), Href: linkWorker(a.Worker), Outcome: outcomeBadge(&a.Attempt),
	}
	end := attemptEnd(a, now)
	ran := a.Acked
	if ran.IsZero() {
		ran = end
	}
	l.Waiting, l.Running = barBetween(x, a.Dispatched, ran, top+20), barBetween(x, ran, end, top+20)
	if a.Acked.IsZero() {
		l.Running = timeBar{}
	}
	l.Title = fmt.Sprintf("%s, worker %s: %s after %s", l.Name, l.Worker, l.Outcome.Text, formatDuration(end.Sub(a.Dispatched)))
	return l
}

func barBetween(x axis, from, to time.Time, y int) timeBar {
	b := timeBar{X: x.at(from.UnixMicro()), Y: float64(y)}
	b.W = max(x.at(to.UnixMicro())-b.X, minBarWidth)
	b.X = min(b.X, 100-b.W)
	return b
}

// outcomeBadge returns the badge for an attempt's outcome.
func outcomeBadge(a *readmodel.Attempt) badge {
	switch {
	case a.Contradicted:
		return badge{toneDead, "contradicted"}
	case a.Outcome == readmodel.OutcomeReturned && a.Status == eventv1.ResultStatus_RESULT_STATUS_OK && a.Misfit == 0:
		return badge{toneVerified, "returned"}
	case a.Outcome == readmodel.OutcomeReturned:
		return badge{toneDead, "failed: " + narrate.RunStatus(a.Status, a.Misfit)} // the module failed, not the worker
	case a.Outcome == readmodel.OutcomeRejected && a.Rejected != 0:
		return badge{toneDead, "rejected: " + phrase.Of(a.Rejected)}
	case a.Outcome.Lost():
		return badge{toneDead, identifierWords(a.Outcome.String())}
	case a.Outcome == readmodel.OutcomeRunning:
		return badge{toneRunning, "running"}
	}
	return badge{toneWaiting, identifierWords(a.Outcome.String())}
}

// attemptsTable returns the data of the timeline as a table.
func attemptsTable(j *readmodel.Job, staff bool) table {
	t := table{
		Caption: "Attempts", Columns: columns("Slot", "Worker", "Outcome", "Dispatched#", "Acknowledged#", "Ended#"),
		Empty: emptyState{Title: "No attempts yet", Text: "An attempt starts when the dispatcher assigns a slot to a worker.", Command: "shardy job explain " + j.ID},
	}
	all := slotAttempts(j)
	slices.Reverse(all)
	if len(all) > maxShownAttempts {
		all = all[:maxShownAttempts]
	}
	for i := range all {
		a := &all[i]
		name := workerCell(a.Worker)
		if !staff {
			name.Href = ""
		}
		b := outcomeBadge(&a.Attempt)
		detail := fmt.Sprintf("round %d, wave %d", a.Round, a.Wave)
		if a.Spare != nil {
			detail += fmt.Sprintf(", spare for slot %d", a.Spare.LateSlot)
		}
		slot := textCell(fmt.Sprintf("%d · attempt %d", a.Slot, a.Attempt.Attempt)).withDetail(detail)
		if staff {
			slot.Href = linkStream(actors.SlotAddress(j.ID, a.Slot).Stream())
		}
		t.add(fmt.Sprintf("attempt-%d-%d", a.Slot, a.Attempt.Attempt),
			slot, name,
			cell{Badge: &b}.withDetail(a.Detail), sinceCell(j.Submitted, a.Dispatched), sinceCell(a.Dispatched, a.Acked), sinceCell(a.Dispatched, a.Ended))
	}
	return t
}

const maxShownAttempts = 200

// sinceCell displays the time from from to at.
func sinceCell(from, at time.Time) cell {
	if at.IsZero() {
		return emptyCell()
	}
	c := cell{Text: "+" + formatDuration(at.Sub(from)), Title: formatTime(at)}
	return c
}
