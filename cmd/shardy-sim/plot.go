package main

import (
	"bytes"
	"fmt"
	"math"
)

// The chart's dimensions. It shows accepted wrong results, on a logarithmic scale, against the
// share of attackers.
const (
	width, height = 640, 400
	left, bottom  = 70, 50
	top, margin   = 20, 150
	decades       = 6 // up to a million
)

var colours = []string{"#c0392b", "#d68910", "#2471a3", "#1e8449", "#7d3c98"}

// plot returns an SVG chart with one line per rule, which shows the worst attack at each share.
func plot(c config, b scoreboard) []byte {
	var p bytes.Buffer
	x := func(share float64) float64 { return left + share*(width-left-margin) }
	y := func(wrong float64) float64 {
		return height - bottom - math.Log10(max(wrong, 1))/decades*(height-bottom-top)
	}
	fmt.Fprintf(&p, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="12">`, width, height)
	fmt.Fprintf(&p, `<rect width="%d" height="%d" fill="#fff"/>`, width, height)
	for d := range decades + 1 {
		at := y(math.Pow10(d))
		fmt.Fprintf(&p, `<path d="M%d %.1fH%d" stroke="#ddd"/><text x="%d" y="%.1f" text-anchor="end">10^%d</text>`, left, at, width-margin, left-8, at+4, d)
	}
	for _, share := range []float64{0, 0.25, 0.5, 0.75, 1} {
		fmt.Fprintf(&p, `<text x="%.1f" y="%d" text-anchor="middle">%.0f %%</text>`, x(share), height-bottom+18, 100*share)
	}
	fmt.Fprintf(&p, `<text x="%d" y="%d">x: share of attacking workers; y: wrong results accepted per million jobs (worst attack)</text>`, left, height-10)
	for i, name := range c.rules {
		colour := colours[i%len(colours)]
		last := 0.0
		fmt.Fprintf(&p, `<path fill="none" stroke-width="2" stroke="%s" d="`, colour)
		command := 'M'
		for _, r := range b.worst() {
			if r.Rule == name {
				fmt.Fprintf(&p, "%c%.1f %.1f", command, x(r.Share), y(r.Wrong))
				command, last = 'L', r.Wrong
			}
		}
		fmt.Fprintf(&p, `"/><text x="%d" y="%.1f" fill="%s">%s</text>`, width-margin+8, y(last)+4+float64(i%2)*12, colour, name)
	}
	p.WriteString("</svg>\n")
	return p.Bytes()
}
