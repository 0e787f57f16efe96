package dashboard

import (
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
)

// activityMinutes is the number of minutes that a worker's activity chart covers.
const activityMinutes = 30

// activityChart shows how many of a worker's tasks ended in each recent minute, by outcome.
type activityChart struct {
	Summary string
	Bars    []activityBar
}

type activityBar struct {
	X, Y, Width, Height float64
	Tone                tone
	Title               string
}

// newActivityChart builds the chart from a worker's latest attempts. If there are readmodel.MaxPage
// of them, the query may have cut off older attempts in the period, and the summary then does not
// claim to cover the whole period.
func newActivityChart(newest []readmodel.Attempt, now time.Time) activityChart {
	tones := []tone{toneVerified, toneMismatch, toneDead}
	var ended [activityMinutes]map[tone]int
	begin := now.Truncate(time.Minute).Add(-(activityMinutes - 1) * time.Minute)
	all, limit := 0, 0
	for i := range newest {
		a := &newest[i]
		minute := int(a.Ended.Sub(begin) / time.Minute)
		if a.Ended.Before(begin) || minute >= activityMinutes {
			continue
		}
		if ended[minute] == nil {
			ended[minute] = map[tone]int{}
		}
		t := outcomeBadge(a).Tone
		if t != toneVerified && t != toneDead || a.Outcome.Lost() && a.Outcome != readmodel.OutcomeRejected {
			t = toneMismatch
		}
		ended[minute][t]++
		all++
	}
	for _, m := range ended {
		limit = max(limit, m[toneVerified]+m[toneMismatch]+m[toneDead])
	}
	p := activityChart{Summary: fmt.Sprintf("None in the last %d minutes.", activityMinutes)}
	if all == 0 {
		return p
	}
	p.Summary = fmt.Sprintf("%s in the last %d minutes, at most %s per minute.", formatCount(all), activityMinutes, formatCount(limit))
	if len(newest) == readmodel.MaxPage && newest[len(newest)-1].Ended.After(begin) {
		p.Summary = fmt.Sprintf("The last %s, at most %s per minute.", phrase.Count(all, "task"), formatCount(limit))
	}
	const width, height = 600.0 / activityMinutes, 80.0
	for i, m := range ended {
		y := height
		for _, t := range tones {
			if m[t] == 0 {
				continue
			}
			h := height * float64(m[t]) / float64(limit)
			y -= h
			p.Bars = append(p.Bars, activityBar{X: width*float64(i) + 1, Y: y, Width: width - 2, Height: h, Tone: t, Title: fmt.Sprintf(
				"%s UTC: %d returned, %d lost, %d wrong", begin.Add(time.Duration(i)*time.Minute).UTC().Format("15:04"), m[toneVerified], m[toneMismatch], m[toneDead],
			)})
		}
	}
	return p
}
