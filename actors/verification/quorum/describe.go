package quorum

import (
	"fmt"
	"strings"
)

// Describe renders the vote as text, with one line per group of identical results. Each line has a
// bar with an x for each independent identity group, the first bytes of the checksum, the status
// and the slots. A | in the leader's bar marks the count that it needs to win. For example:
//
//	xxx|   ba7816bf  ok            slots 0 2 3
//	x      cb8379ac  ok            slots 1
//	lead 2 of 2: verified
func (v *Verdict) Describe() string {
	var b strings.Builder
	width := v.width()
	for i := range v.Votes {
		vote := &v.Votes[i]
		fmt.Fprintf(&b, "%s  %x  %-13s slots%s\n",
			v.bar(i, width), vote.Checksum[:4], vote.statusText(), formatSlots(vote.Slots))
	}
	if len(v.Votes) == 0 {
		b.WriteString("no results\n")
	}
	if v.Failed > 0 {
		fmt.Fprintf(&b, "failed slots: %d\n", v.Failed)
	}
	fmt.Fprintf(&b, "lead %d of %d: %s", v.Lead, v.Rule.Margin, v.Outcome)
	switch v.Outcome {
	case NeedMore:
		fmt.Fprintf(&b, ", needs %d more", v.Need)
	case Exhausted:
		fmt.Fprintf(&b, " of %d", v.Rule.MaxReplicas)
	}
	b.WriteByte('\n')
	return b.String()
}

// width returns the column width that fits the longest bar and the | that marks the leader's goal.
func (v *Verdict) width() int {
	w := int(v.goal()) + 1
	for i := range v.Votes {
		w = max(w, int(v.Votes[i].Groups)+1)
	}
	return w
}

// goal returns the number of groups that the leader needs: those of the runner-up plus the margin.
func (v *Verdict) goal() uint32 {
	if len(v.Votes) > 1 {
		return v.Votes[1].Groups + v.Rule.Margin
	}
	return v.Rule.Margin
}

// bar renders the i-th vote as one x per identity group, padded to width. The leader's bar includes
// a | at the count that it needs to win.
func (v *Verdict) bar(i, width int) string {
	bar := strings.Repeat("x", int(v.Votes[i].Groups))
	if i == 0 {
		goal := int(v.goal())
		bar += strings.Repeat(" ", max(0, goal-len(bar)))
		bar = bar[:goal] + "|" + bar[goal:]
	}
	return bar + strings.Repeat(" ", width-min(width, len(bar)))
}

func (v *Vote) statusText() string {
	if v.Misfit != 0 {
		return "misfit"
	}
	name := strings.TrimPrefix(v.Status.String(), "RESULT_STATUS_")
	return strings.ReplaceAll(strings.ToLower(name), "_", " ")
}

func formatSlots(slots []uint32) string {
	var b strings.Builder
	for _, s := range slots {
		fmt.Fprintf(&b, " %d", s)
	}
	return b.String()
}
