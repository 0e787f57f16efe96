package dataset

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
)

var (
	// delimiterLine is a first line that tells Excel the delimiter.
	delimiterLine = regexp.MustCompile(`^"?(?i:sep)=([,;|:\t ])"?(\r\n|\r|\n)`)
	commaNumber   = regexp.MustCompile(`^[-+]?\d+,\d+$`)
)

// detectDelimiter returns the delimiter of a table and the position of its first line.
func (d dialect) detectDelimiter(in *inputFile, head []byte) (delimiter rune, start position) {
	if bytes.HasPrefix(head, []byte(byteOrderMark)) {
		start.offset = int64(len(byteOrderMark))
	}
	if m := delimiterLine.FindSubmatch(head[start.offset:]); m != nil {
		return rune(m[1][0]), position{start.offset + int64(len(m[0])), 1}
	}
	// The delimiter is the one that splits the most records into the same number of cells. A comma
	// loses a tie with a tab or a semicolon, because it may be a decimal comma.
	delimiter = ','
	best := 0
	for _, candidate := range []rune{'\t', ';', ',', '|', blanks} {
		d.delimiter = candidate
		// A wrong delimiter can misplace quotes.
		records, _ := newRecordReader(in, d, start).sample()
		switch {
		case candidate == ',' && isColumnOfDecimalCommas(records):
			return ';', start
		case candidate == blanks: // text often has spaces, so only rows of numbers count
			records = slices.DeleteFunc(records, func(r record) bool { return slices.ContainsFunc(r.cells, isText) })
		}
		if _, count := commonWidth(records); count > best {
			delimiter, best = candidate, count
		}
	}
	return delimiter, start
}

// commonWidth returns the most frequent number of cells above 1, and how many records have it. The
// width is 1 if no record has more cells.
func commonWidth(records []record) (width, count int) {
	width = 1
	counts := map[int]int{}
	for _, r := range records {
		n := len(r.cells)
		if counts[n]++; n > 1 && counts[n] >= count {
			width, count = n, counts[n]
		}
	}
	return width, count
}

// isColumnOfDecimalCommas reports whether records that were split at commas are one name followed
// by numbers, some of which have a decimal comma.
func isColumnOfDecimalCommas(records []record) (found bool) {
	if len(records) == 0 || len(records[0].cells) > 1 || !isText(records[0].cells[0]) || isComment(records[0]) {
		return false
	}
	for _, r := range records[1:] {
		if commaNumber.MatchString(strings.Join(r.cells, ",")) {
			found = true
		} else if len(r.cells) > 1 || isText(r.cells[0]) {
			return false
		}
	}
	return found
}
