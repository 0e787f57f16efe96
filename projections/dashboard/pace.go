package dashboard

import (
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
)

// paceMinutes is how far back a worker's plot reaches.
const paceMinutes = 30

// pace is how many tasks of a worker ended in each of the last minutes, by how they ended.
type pace struct {
	Said string
	Bars []paceBar
}

type paceBar struct {
	X, Y, Width, Height float64
	Tone                tone
	Title               string
}

// newPace counts a worker's newest attempts. When there are no more than fit a page, the minutes before them are not known.
func newPace(newest []readmodel.Attempt, now time.Time) pace {
	tones := []tone{toneVerified, toneMismatch, toneDead}
	var ended [paceMinutes]map[tone]int
	begin := now.Truncate(time.Minute).Add(-(paceMinutes - 1) * time.Minute)
	all, most := 0, 0
	for i := range newest {
		a := &newest[i]
		minute := int(a.Ended.Sub(begin) / time.Minute)
		if a.Ended.Before(begin) || minute >= paceMinutes {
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
		most = max(most, m[toneVerified]+m[toneMismatch]+m[toneDead])
	}
	p := pace{Said: fmt.Sprintf("None in the last %d minutes.", paceMinutes)}
	if all == 0 {
		return p
	}
	p.Said = fmt.Sprintf("%s in the last %d minutes, at most %s per minute.", thousands(all), paceMinutes, thousands(most))
	if len(newest) == readmodel.MaxPage && newest[len(newest)-1].Ended.After(begin) {
		p.Said = fmt.Sprintf("The last %s, at most %s per minute.", phrase.Count(all, "task"), thousands(most))
	}
	const width, height = 600.0 / paceMinutes, 80.0
	for i, m := range ended {
		y := height
		for _, t := range tones {
			if m[t] == 0 {
				continue
			}
			h := height * float64(m[t]) / float64(most)
			y -= h
			p.Bars = append(p.Bars, paceBar{X: width*float64(i) + 1, Y: y, Width: width - 2, Height: h, Tone: t, Title: fmt.Sprintf(
				"%s UTC: %d returned, %d lost, %d wrong", begin.Add(time.Duration(i)*time.Minute).UTC().Format("15:04"), m[toneVerified], m[toneMismatch], m[toneDead],
			)})
		}
	}
	return p
}
