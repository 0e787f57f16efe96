package dashboard

import (
	"encoding/hex"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// tone is the colour of a badge or bar. Colour is never the only signal: the accompanying text
// carries the same information.
type tone string

// The tones. Each value is also a CSS class.
const (
	toneVerified tone = "verified"
	toneMismatch tone = "mismatch"
	toneDead     tone = "dead"
	toneWaiting  tone = "waiting"
	toneRunning  tone = "running"
	toneQuiet    tone = "quiet"
)

// glyphs maps each tone to a symbol that conveys it without colour.
var glyphs = map[tone]string{
	toneVerified: "●", toneMismatch: "▲", toneDead: "✕", toneWaiting: "○", toneRunning: "◐", toneQuiet: "·",
}

// badge displays a state as a colour, a glyph and a label.
type badge struct {
	Tone tone
	Text string
}

// Glyph returns the symbol for the badge's tone.
func (b badge) Glyph() string { return glyphs[b.Tone] }

// cell is a value in a table or property list. It displays exactly one of Text, At and Badge.
type cell struct {
	Text  string
	Title string // tooltip
	Href  string
	At    time.Time
	Badge *badge
	Mono  bool   // use a monospace font, as for IDs and hashes
	More  string // secondary line of text
	Faint bool   // de-emphasise the value, as for a zero
	Form  *form  // optional action on the value; must not have text inputs
}

// maxCell is the maximum length of a cell's text, in characters.
const maxCell = 160

func textCell(s string) cell {
	c := cell{Text: phrase.Clip(sanitize(s), maxCell)}
	if c.Text == "" {
		c.Text = "–"
	}
	return c
}

func linkCell(s, href string) cell { c := textCell(s); c.Href = href; return c }
func countCell[T int | int32 | int64 | uint | uint32 | uint64](n T) cell {
	return cell{Text: formatCount(n)}
}

func bytesCell(n uint64) cell            { return cell{Text: formatBytes(n), Title: formatCount(n) + " bytes"} }
func durationCell(d time.Duration) cell  { return cell{Text: formatDuration(d)} }
func badgeCell(t tone, text string) cell { return cell{Badge: &badge{t, text}} }
func idCell(id, href string) cell {
	return cell{Text: shortID(id), Title: sanitize(phrase.Clip(id, 256)), Href: href, Mono: true}
}
func emptyCell() cell { return cell{Text: "–"} }
func (c cell) withDetail(second string) cell {
	c.More = phrase.Clip(sanitize(second), maxCell)
	return c
}

// hexCell displays an abbreviated key or hash, with the full value as its tooltip.
func hexCell(b []byte, href string) cell {
	if len(b) == 0 {
		return emptyCell()
	}
	return idCell(hex.EncodeToString(b), href)
}

func workerCell(key []byte) cell {
	if len(key) == 0 {
		return emptyCell()
	}
	return hexCell(key, linkWorker(key))
}

// timeCell displays t relative to the present.
func timeCell(t time.Time) cell {
	if t.IsZero() {
		return emptyCell()
	}
	return cell{At: t}
}

// column describes a table column. Number columns are right-aligned. WideOnly columns are omitted
// from compact tables on narrow screens.
type column struct {
	Title    string
	Number   bool
	WideOnly bool
}

// Class returns the column's CSS classes.
func (c column) Class() string {
	switch {
	case c.Number && c.WideOnly:
		return "num roomy"
	case c.Number:
		return "num"
	case c.WideOnly:
		return "roomy"
	}
	return ""
}

// row is a table row. Key must be unique within the table; it identifies the row when a live update
// is merged into the page.
type row struct {
	Key   string
	Cells []cell
	Tone  tone // colour of the whole row; empty for the default
}

// table is the data of the "table" template. Caption is visible only to screen readers. A Compact
// table has few, short columns and remains a table on narrow screens; other tables are laid out
// there as one block per row.
type table struct {
	Caption string
	Compact bool
	Columns []column
	Rows    []row
	Empty   emptyState // shown if there are no rows
}

// add appends a row.
func (t *table) add(key string, cells ...cell) { t.Rows = append(t.Rows, row{Key: key, Cells: cells}) }

// labelledCell is a cell with the title of its column, which is shown beside the value on narrow
// screens.
type labelledCell struct {
	cell
	Label string
	Class string
}

// Labelled pairs the cells of r with the table's columns.
func (t table) Labelled(r row) []labelledCell {
	out := make([]labelledCell, 0, len(r.Cells))
	for i, c := range r.Cells {
		if i >= len(t.Columns) {
			break
		}
		out = append(out, labelledCell{cell: c, Label: t.Columns[i].Title, Class: t.Columns[i].Class()})
	}
	return out
}

// columns builds columns from titles. The suffix "#" marks a Number column, "~" a WideOnly column,
// and "#~" both.
func columns(titles ...string) []column {
	out := make([]column, len(titles))
	for i, t := range titles {
		t = phrase.Clip(sanitize(t), 40)
		t, out[i].WideOnly = strings.CutSuffix(t, "~")
		out[i].Title, out[i].Number = strings.CutSuffix(t, "#")
	}
	return out
}

// emptyState is the message shown in place of an empty list. It can suggest a command to run next.
type emptyState struct {
	Title   string
	Text    string
	Command string // optional
}

// property is a labelled value on a detail page.
type property struct {
	Name string
	cell
}

// pager holds the pagination links of a list.
type pager struct {
	First string // link to the first page; empty on the first page
	Next  string // link to the next page; empty on the last page
}

// newPager returns the pager for the list requested by q, given the cursor of the next page.
func newPager(q *pageRequest, next string) pager {
	var p pager
	if q.Query.Get("after") != "" {
		p.First = q.urlWith()
	}
	if next != "" {
		p.Next = q.urlWith("after", next)
	}
	return p
}

// choice is a link that selects one value of a filter.
type choice struct {
	Text     string
	Href     string
	Count    string // optional
	Tone     tone   // optional
	Selected bool
}

// choices returns the links of a single-valued filter on the query parameter param. The first link,
// labelled all, clears the filter. The pairs alternate between values and labels.
func choices(q *pageRequest, param, all string, pairs ...string) []choice {
	now := q.Query.Get(param)
	out := []choice{{Text: all, Href: q.urlWith(param, ""), Selected: now == ""}}
	for i := 0; i+1 < len(pairs); i += 2 {
		out = append(out, choice{Text: pairs[i+1], Href: q.urlWith(param, pairs[i]), Selected: now == pairs[i]})
	}
	return out
}

// form is a form that posts to an action. If Confirm is set, the form is collapsed behind its
// button, so submitting it takes a second step.
type form struct {
	Action  string
	Button  string
	Confirm string // description of the consequences, shown above the submit button
	Danger  bool
	Reason  bool    // include an input for the reason
	Fields  []field // other inputs
	Hidden  map[string]string
	Back    string // page to return to afterwards
}

// field is a text input of a form.
type field struct {
	Name, Label, Value, Hint string
	Number                   bool
	Max                      int // maximum length in characters
}
