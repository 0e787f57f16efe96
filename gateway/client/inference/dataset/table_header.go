package dataset

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// commentPrefix begins the lines that numpy.savetxt writes above a table. The last may be a header.
const commentPrefix = "# "

func isComment(r record) bool {
	return strings.HasPrefix(r.cells[0], commentPrefix) || len(r.cells) == 1 && r.cells[0] == "#"
}

// A rowKind says what the first row of a table is.
type rowKind int

const (
	unclearRow rowKind = iota
	headerRow
	sampleRow
)

// A tableTop is the part of a table up to its first sample.
type tableTop struct {
	header  *record  // nil if there is none
	samples []record // the first samples; never empty
	skipped int      // number of titles and comments
}

// findTop separates titles, comments and the header from the samples.
func (t *tableSource) findTop(inputs []tableInput) (top tableTop, err error) {
	named := t.options.namedColumns()
	if named != nil {
		inputs = named // These names identify the header.
	}
	// Without a header, a comment cannot be told from a text that begins with a heading in Markdown.
	hasComments := !t.texts || t.options.Header != "no"
	records := t.sample
	var comment *record
	width, _ := commonWidth(slices.DeleteFunc(slices.Clone(records), isComment))
	for hasComments && len(records) > 0 && isComment(records[0]) {
		if r := records[0]; t.delimiter != blanks && width > 1 && len(r.cells) == width && slices.ContainsFunc(r.cells, isNumber) {
			break // a sample whose first cell begins with "#"
		}
		comment, records = &records[0], records[1:]
		top.skipped++
	}
	if len(records) == 0 {
		return top, inputErrorf("%s has no rows", t.in.name)
	}
	titles := t.countTitles(records, width, inputs)
	top.skipped, records = top.skipped+titles, records[titles:]

	commentFits := comment != nil && len(comment.cells) == len(records[0].cells)
	kind := classifyRow(records, inputs)
	switch {
	case t.options.Header == "no":
	case commentFits && kind != headerRow && titles == 0:
		top.header = &record{cells: slices.Clone(comment.cells), line: comment.line}
		top.header.cells[0] = strings.TrimPrefix(comment.cells[0], commentPrefix)
		top.skipped--
	case kind == headerRow || t.options.Header == "yes" || named != nil:
		top.header, records = &records[0], records[1:]
	case kind == unclearRow:
		return top, inputErrorf("%s: line %d (%s) may be a header or a sample: set --header to yes or no", t.in.name, records[0].line, listNames(records[0].cells))
	}
	if top.samples = records; len(records) == 0 {
		return top, inputErrorf("%s has no rows below its header", t.in.name)
	}
	return top, nil
}

// countTitles returns the number of records above the header that are neither comments nor part of
// the table. It returns 0 unless a header follows them, because they may otherwise be samples.
func (t *tableSource) countTitles(records []record, width int, inputs []tableInput) int {
	if t.options.Header == "no" {
		return 0
	}
	if width == 1 && t.options.namedColumns() != nil { // Only its name tells the header of one column from a title.
		header := slices.IndexFunc(records, func(r record) bool { return namesInputs(r.cells, inputs) })
		if header > 0 && (records[header].followsBlankLine() || hasOnlyNumbers(records[header:])) {
			return header
		}
	}
	for i, r := range records {
		filled := len(slices.DeleteFunc(slices.Clone(r.cells), func(c string) bool { return strings.TrimSpace(c) == "" }))
		isTitle := slices.ContainsFunc(r.cells, isText) && 2*filled <= width+1 && filled < width && !namesInputs(r.cells, inputs)
		if !isTitle {
			if classifyRow(records[i:], inputs) == headerRow {
				return i
			}
			break
		}
	}
	return 0
}

// numberLike matches a number with a typing error, a unit or a currency, which is more likely a
// faulty value than the name of a column.
var numberLike = regexp.MustCompile(`^[^\pL\d]{0,2}\d[\d.,\s]*.{0,2}$`)

// classifyRow compares the first record with those below it.
func classifyRow(records []record, inputs []tableInput) rowKind {
	first, below := records[0].cells, records[1:]
	var numbers []string
	names, faulty, texts := 0, 0, 0
	for column, cell := range first {
		cell = strings.TrimSpace(cell)
		aboveNumbers := func(r record) bool { return column < len(r.cells) && isNumber(r.cells[column]) }
		switch {
		case isMissing(cell):
		case isNumber(cell):
			numbers = append(numbers, cell)
		case len(below) > 0 && !slices.ContainsFunc(below, aboveNumbers):
			texts++
		case numberLike.MatchString(cell):
			faulty++
		default:
			names++
		}
	}
	switch {
	case names+texts > 0 && namesInputs(first, inputs):
		return headerRow
	case len(below) == 0 && (len(numbers) > 0 || names == 0):
		return sampleRow
	case len(numbers) > 0 && countsFromZero(numbers) && (len(numbers) > 1 || texts == 0):
		// pandas numbers the columns of an array from 0, and its rows too unless index=False.
		if len(first) == len(numbers)+1 && first[0] == "" && countsFromZero(firstCells(below)) {
			return headerRow
		}
		return unclearRow
	case names > 0 && len(numbers) == 0:
		return headerRow
	case names+faulty > 0, texts > 0 && len(numbers) == 0:
		return unclearRow
	}
	return sampleRow
}

func countsFromZero(cells []string) bool {
	for i, c := range cells {
		if c != strconv.Itoa(i) {
			return false
		}
	}
	return true
}

func firstCells(records []record) (cells []string) {
	for _, r := range records {
		cells = append(cells, r.cells[0])
	}
	return cells
}

// isSeries reports whether a record has three or more integers at equal distances, as a header of
// years or wavelengths has.
func isSeries(r record) bool {
	var numbers []int
	for _, cell := range r.cells {
		if n, err := strconv.Atoi(strings.TrimSpace(cell)); err == nil {
			numbers = append(numbers, n)
		} else if isNumber(cell) {
			return false
		}
	}
	for i := 2; i < len(numbers); i++ {
		if numbers[i]-numbers[i-1] != numbers[1]-numbers[0] {
			return false
		}
	}
	return len(numbers) >= 3 && numbers[1] != numbers[0]
}

// topNotes reports the lines that were skipped, and a first sample that looks like a header.
func (t *tableSource) topNotes(top tableTop) (notes []string) {
	first := cmp.Or(top.header, &top.samples[0])
	if top.skipped > 0 {
		notes = append(notes, fmt.Sprintf("skipping the titles or comments above line %d of %s", first.line, t.in.name))
	}
	if top.header == nil && t.options.Header == "" && len(top.samples) > 1 && isSeries(*first) && !isSeries(top.samples[1]) {
		notes = append(notes, fmt.Sprintf("reading line %d of %s as a sample: set --header yes if its numbers name the columns", first.line, t.in.name))
	}
	return notes
}
