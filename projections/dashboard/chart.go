package dashboard

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/projections/readmodel"
)

// chartSpan is a time range that a chart can show. The step divides it into 60 to 72 points.
type chartSpan struct {
	name, text   string
	length, step time.Duration
}

var chartSpans = []chartSpan{
	{"5m", "5 min", 5 * time.Minute, 5 * time.Second},
	{"1h", "1 h", time.Hour, time.Minute},
	{"6h", "6 h", 6 * time.Hour, 5 * time.Minute},
	{"24h", "24 h", 24 * time.Hour, 20 * time.Minute},
}

// chartSpanByName returns the span with the given name, or the first span if there is none.
func chartSpanByName(name string) chartSpan {
	for _, s := range chartSpans {
		if s.name == name {
			return s
		}
	}
	return chartSpans[0]
}

// bounds returns the time range of the span, ending at the last step boundary before now.
func (s chartSpan) bounds(now time.Time) (since, until time.Time) {
	until = now.Truncate(s.step)
	return until.Add(-s.length), until
}

// The size of a chart's plot in SVG units. The plot is stretched to the page width, but stroke
// widths are not scaled.
const (
	plotWidth  = 600
	plotHeight = 160
)

// chart is the data of a throughput chart. The SVG plot contains only shapes. The labels are HTML
// text around it, so they stay readable at any width.
type chart struct {
	Title, Description        string
	Area, Verified, Submitted string // SVG path data
	Grid                      []float64
	YLabels                   []string // top to bottom
	XLabels                   []string // left to right
	Columns                   []chartColumn
}

// chartColumn is one time step of a chart: a vertical band with a tooltip, and markers below the
// plot for mismatches and dead letters.
type chartColumn struct {
	X, Width       float64
	Title          string
	Mismatch, Dead bool
}

// throughputChart builds the chart for points that are s.step apart.
func throughputChart(points []readmodel.Point, s chartSpan) chart {
	c := chart{Title: "Verified jobs per second, last " + s.text}
	perSecond := func(n uint64) float64 { return float64(n) / s.step.Seconds() }
	var peak, top float64
	var peakAt time.Time
	var mismatches, dead uint64
	for _, p := range points {
		if v := perSecond(p.Verified); v > peak {
			peak, peakAt = v, p.At
		}
		top = max(top, perSecond(p.Verified), perSecond(p.Submitted))
		mismatches += p.Mismatches
		dead += p.DeadLettered
	}
	top = roundAxisMax(top)
	for i := range 5 {
		c.YLabels = append(c.YLabels, axisLabel(top*float64(4-i)/4))
		c.Grid = append(c.Grid, plotHeight*float64(i)/4)
	}
	if len(points) == 0 {
		c.Description = "No data yet."
		return c
	}
	width := plotWidth / float64(len(points))
	at := func(i int, v float64) (x, y float64) {
		return width * (float64(i) + .5), plotHeight * (1 - v/top)
	}
	var verified, planned strings.Builder
	for i, p := range points {
		verb := "L"
		if i == 0 {
			verb = "M"
		}
		x, y := at(i, perSecond(p.Verified))
		fmt.Fprintf(&verified, "%s%.1f %.1f", verb, x, y)
		_, y = at(i, perSecond(p.Submitted))
		fmt.Fprintf(&planned, "%s%.1f %.1f", verb, x, y)
		c.Columns = append(c.Columns, chartColumn{
			X: width * float64(i), Width: width, Title: columnTitle(p, s), Mismatch: p.Mismatches > 0, Dead: p.DeadLettered > 0,
		})
	}
	c.Verified, c.Submitted = verified.String(), planned.String()
	first, _ := at(0, 0)
	last, _ := at(len(points)-1, 0)
	c.Area = fmt.Sprintf("%sL%.1f %dL%.1f %dZ", c.Verified, last, plotHeight, first, plotHeight)
	layout := "15:04"
	if s.step < time.Minute {
		layout = "15:04:05"
	}
	for i := range 5 {
		c.XLabels = append(c.XLabels, points[0].At.Add(s.length*time.Duration(i)/4).UTC().Format(layout))
	}
	c.Description = "Now " + formatRate(perSecond(points[len(points)-1].Verified)) + " per second"
	if peak > 0 {
		c.Description += fmt.Sprintf(", peak %s at %s", formatRate(peak), peakAt.UTC().Format(layout))
	}
	c.Description += fmt.Sprintf("; %s mismatches, %s dead letters (UTC).", formatCount(mismatches), formatCount(dead))
	return c
}

func columnTitle(p readmodel.Point, s chartSpan) string {
	parts := []string{
		fmt.Sprintf("%s UTC", p.At.UTC().Format("15:04:05")),
		fmt.Sprintf("%s: %s verified (%s/s)", formatDuration(s.step), formatCount(p.Verified), formatRate(float64(p.Verified)/s.step.Seconds())),
		fmt.Sprintf("%s submitted", formatCount(p.Submitted)),
	}
	for _, n := range []struct {
		n     uint64
		label string
	}{{p.Mismatches, "mismatches"}, {p.DeadLettered, "dead letters"}, {p.Stripped, "attempts lost"}, {p.Rejected, "results rejected"}} {
		if n.n > 0 {
			parts = append(parts, formatCount(n.n)+" "+n.label)
		}
	}
	return strings.Join(parts, ", ")
}

// axisLabel formats a value of the y axis.
func axisLabel(v float64) string {
	if v >= 1000 {
		return formatCount(int64(math.Round(v)))
	}
	return strconv.FormatFloat(math.Round(v*1000)/1000, 'f', -1, 64)
}

// roundAxisMax rounds v up to a value whose quarters are round numbers.
func roundAxisMax(v float64) float64 {
	if v <= 0 || math.IsNaN(v) || math.IsInf(v, 0) {
		return 4
	}
	unit := math.Pow(10, math.Floor(math.Log10(v)))
	for _, m := range []float64{1, 1.2, 1.6, 2, 2.4, 3.2, 4, 6, 8, 10} {
		if v <= m*unit {
			return m * unit
		}
	}
	return 10 * unit
}

// barSegment is one part of a stacked bar. X and Width are percentages of the bar's width.
type barSegment struct {
	Tone     tone
	X, Width float64
}

// barSegments lays out parts side by side in the given order. It returns nil if all parts are zero.
func barSegments(parts map[tone]uint64, order ...tone) []barSegment {
	var sum float64
	for _, n := range parts {
		sum += float64(n)
	}
	if sum == 0 {
		return nil
	}
	var out []barSegment
	x := 0.0
	for _, t := range order {
		w := 100 * float64(parts[t]) / sum
		if w > 0 {
			out = append(out, barSegment{t, x, w})
		}
		x += w
	}
	return out
}
