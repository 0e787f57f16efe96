package dashboard

import (
	"cmp"
	"slices"
	"time"
)

// axis maps times to positions from 0 to 100. Time is drawn to scale, except that long idle gaps
// are collapsed. The attempts of a job that was requeued after two days therefore remain visible.
type axis struct {
	pieces  []axisPiece // contiguous and in time order
	beginUs int64
}

// axisPiece maps a period, in Unix microseconds, to a range of positions on an axis. If cut is set,
// the period is a collapsed idle gap and is not drawn to scale.
type axisPiece struct {
	fromUs, toUs int64
	from, to     float64
	cut          bool
}

// interval is a period of activity, in Unix microseconds. An instant has zero length.
type interval struct{ fromUs, toUs int64 }

const (
	cutWidth  = 6.0  // width of one collapsed gap
	cutsWidth = 40.0 // maximum total width of the collapsed gaps
)

// newAxis returns an axis that covers all the given intervals.
func newAxis(busy []interval) axis {
	merged := mergeIntervals(busy)
	if len(merged) == 0 {
		return axis{pieces: []axisPiece{{0, 1, 0, 100, false}}}
	}
	pieces := make([]axisPiece, 0, 2*len(merged))
	for i, b := range merged {
		if i > 0 {
			pieces = append(pieces, axisPiece{fromUs: merged[i-1].toUs, toUs: b.fromUs})
		}
		pieces = append(pieces, axisPiece{fromUs: b.fromUs, toUs: b.toUs})
	}
	cutGaps(pieces)
	a := axis{pieces: joinPieces(pieces), beginUs: merged[0].fromUs}
	a.layOut()
	return a
}

func mergeIntervals(busy []interval) []interval {
	all := slices.Clone(busy)
	slices.SortFunc(all, func(a, b interval) int {
		return cmp.Or(cmp.Compare(a.fromUs, b.fromUs), cmp.Compare(a.toUs, b.toUs))
	})
	var merged []interval
	for _, b := range all {
		b.toUs = max(b.fromUs, b.toUs)
		if n := len(merged); n > 0 && b.fromUs <= merged[n-1].toUs {
			merged[n-1].toUs = max(merged[n-1].toUs, b.toUs)
			continue
		}
		merged = append(merged, b)
	}
	return merged
}

// cutGaps decides which idle gaps are collapsed. The gaps are the pieces at odd indexes. A gap is
// collapsed if it is more than twice as long as the total time that is drawn to scale. Short gaps
// are considered first, because each gap that is kept adds to that total.
func cutGaps(pieces []axisPiece) {
	drawn := int64(1000)
	var gaps []int
	for i, p := range pieces {
		if i%2 == 1 {
			gaps = append(gaps, i)
			continue
		}
		drawn += p.toUs - p.fromUs
	}
	slices.SortStableFunc(gaps, func(a, b int) int {
		return cmp.Compare(pieces[a].toUs-pieces[a].fromUs, pieces[b].toUs-pieces[b].fromUs)
	})
	for _, i := range gaps {
		length := pieces[i].toUs - pieces[i].fromUs
		if length > 2*drawn {
			pieces[i].cut = true
			continue
		}
		drawn += length
	}
}

// joinPieces merges adjacent pieces of the axis unless one of them is a collapsed gap.
func joinPieces(pieces []axisPiece) []axisPiece {
	var joined []axisPiece
	for _, p := range pieces {
		if n := len(joined); n > 0 && !p.cut && !joined[n-1].cut {
			joined[n-1].toUs = p.toUs
			continue
		}
		joined = append(joined, p)
	}
	return joined
}

// layOut assigns each piece its range of positions.
func (a *axis) layOut() {
	cuts, drawn := 0, int64(0)
	for _, p := range a.pieces {
		if p.cut {
			cuts++
		} else {
			drawn += max(p.toUs-p.fromUs, 1)
		}
	}
	cut := 0.0
	if cuts > 0 {
		cut = min(cutWidth, cutsWidth/float64(cuts))
	}
	scale := (100 - cut*float64(cuts)) / float64(drawn)
	at := 0.0
	for i := range a.pieces {
		p := &a.pieces[i]
		p.from = at
		if p.cut {
			at += cut
		} else {
			at += float64(max(p.toUs-p.fromUs, 1)) * scale
		}
		p.to = at
	}
	a.pieces[len(a.pieces)-1].to = 100
}

// at returns the position of a time. Times outside the axis are clamped to its ends.
func (a axis) at(us int64) float64 {
	i, _ := slices.BinarySearchFunc(a.pieces, us, func(p axisPiece, us int64) int { return cmp.Compare(p.toUs, us) })
	if i == len(a.pieces) {
		return 100
	}
	p := a.pieces[i]
	if us <= p.fromUs {
		return p.from
	}
	return min(p.from+(p.to-p.from)*float64(us-p.fromUs)/float64(max(p.toUs-p.fromUs, 1)), p.to)
}

// axisTick is a tick mark on the axis, or the break that marks a collapsed gap.
type axisTick struct {
	At    float64
	Text  string
	Break bool
}

// End reports whether the label must be drawn left of the tick because it would not fit on the
// right.
func (t axisTick) End() bool { return t.At > 82 }

// tickSteps lists the possible intervals between ticks.
var tickSteps = []time.Duration{
	time.Microsecond, 2 * time.Microsecond, 5 * time.Microsecond, 10 * time.Microsecond, 20 * time.Microsecond, 50 * time.Microsecond,
	100 * time.Microsecond, 200 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2 * time.Millisecond, 5 * time.Millisecond, 10 * time.Millisecond, 20 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 200 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2 * time.Second, 5 * time.Second, 10 * time.Second, 30 * time.Second,
	time.Minute, 2 * time.Minute, 5 * time.Minute, 10 * time.Minute, 30 * time.Minute,
	time.Hour, 2 * time.Hour, 6 * time.Hour, 12 * time.Hour, 24 * time.Hour, 7 * 24 * time.Hour, 30 * 24 * time.Hour, 365 * 24 * time.Hour,
}

const (
	wantTicks      = 4
	tickLabelWidth = 18.0 // in percent of the axis
)

// ticks returns the ticks to draw: round offsets from the start of the axis, and a break for each
// collapsed gap.
func (a axis) ticks() []axisTick {
	drawn := int64(0)
	for _, p := range a.pieces {
		if !p.cut {
			drawn += p.toUs - p.fromUs
		}
	}
	step := tickSteps[len(tickSteps)-1]
	for _, s := range tickSteps {
		if s.Microseconds()*wantTicks >= drawn {
			step = s
			break
		}
	}
	var ticks []axisTick
	add := func(t axisTick) {
		width := tickLabelWidth
		if t.End() {
			// this label is drawn leftwards and the previous one rightwards, so both need room
			width = 2 * tickLabelWidth
		}
		if n := len(ticks); (t.Break || t.At <= 100-tickLabelWidth/2) && (n == 0 || t.At-ticks[n-1].At >= width) {
			ticks = append(ticks, t)
		}
	}
	for _, p := range a.pieces {
		if p.cut {
			middle := (p.from + p.to) / 2
			for n := len(ticks); n > 0 && !ticks[n-1].Break && middle-ticks[n-1].At < 2*tickLabelWidth; n-- {
				ticks = ticks[:n-1]
			}
			add(axisTick{middle, formatDuration(fromMicroseconds(p.toUs - p.fromUs)), true})
			continue
		}
		size := step.Microseconds()
		for n, us := 0, (p.fromUs-a.beginUs+size-1)/size*size; us <= p.toUs-a.beginUs && n <= 4*wantTicks; n, us = n+1, us+size {
			add(axisTick{At: a.at(a.beginUs + us), Text: "+" + formatDuration(fromMicroseconds(us))})
		}
	}
	return ticks
}

func fromMicroseconds(us int64) time.Duration { return time.Duration(us) * time.Microsecond }
