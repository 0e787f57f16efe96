package split

import (
	"bytes"
	"errors"
)

// A dialect defines where records end. The zero value reads lines that end with LF.
type dialect struct {
	cr         bool      // a CR that is not followed by LF also ends a line
	quotes     bool      // a field may be quoted, and may then contain line ends
	delimiters [256]bool // the bytes after which a field starts

	layout      Layout
	recordStart string
}

// record is the extent of a record or of consecutive records, including the last line end.
type record struct {
	size  int // bytes; after an error, the bytes that were examined
	lines int
}

func (r record) plus(next record) record { return record{r.size + next.size, r.lines + next.lines} }

// These errors are returned by dialect.scan. The texts of the last two are appended to a phrase
// such as "the record on line 7".
var (
	errIncomplete = errors.New("more input is needed")
	errUnclosed   = errors.New("has a quote that is never closed")
	errAmbiguous  = errors.New("has an unmatched quote, so it is unclear where the record ends")
)

// endsLinesWithCR reports whether a text has the line ends of classic Mac OS. In other texts a lone CR is data, as in the
// progress bars of a log. A CSV file may have LF inside quotes, so there the first line end outside of quotes decides.
func endsLinesWithCR(sample []byte, csv bool) bool {
	if bytes.IndexByte(sample, '\n') < 0 {
		return bytes.IndexByte(sample, '\r') >= 0
	}
	quoted := false
	for i := 0; csv && i < len(sample); i++ {
		if c := sample[i]; c == '"' {
			quoted = !quoted
		} else if !quoted && (c == '\r' || c == '\n') {
			return !bytes.HasPrefix(bytes.TrimLeft(sample[i:], "\r"), []byte("\n"))
		}
	}
	return false
}

// lineEnd returns the length of the first line of text, or -1 if its end is not in text.
func (d *dialect) lineEnd(text []byte, atEOF bool) int {
	var i int
	if d.cr {
		i = bytes.IndexAny(text, "\r\n")
	} else {
		i = bytes.IndexByte(text, '\n')
	}
	switch {
	case i < 0 || text[i] == '\r' && i+1 == len(text):
		if atEOF {
			return len(text)
		}
		return -1
	case text[i] == '\r' && text[i+1] == '\n':
		return i + 2
	}
	return i + 1
}

// plainLines returns the lines at the start of text that need no parsing: each is a whole record, and has
// neither a quote nor a NUL byte. Finding them together is much faster than one by one.
func (d *dialect) plainLines(text []byte) []byte {
	if d.cr || d.layout != "" {
		return nil
	}
	if d.quotes {
		text, _, _ = bytes.Cut(text, []byte{'"'})
	}
	text, _, _ = bytes.Cut(text, []byte{0})
	return text[:bytes.LastIndexByte(text, '\n')+1]
}

// scan finds the first record of text. If delimiter is not nil, it is called with the index of each delimiter outside of quotes.
func (d *dialect) scan(text []byte, atEOF bool, delimiter func(at int)) (r record, err error) {
	var q quoting
	for {
		n := d.lineEnd(text[r.size:], atEOF)
		if n < 0 {
			return record{size: len(text)}, errIncomplete
		}
		start := r.size
		r.size, r.lines = r.size+n, r.lines+1
		if delimiter == nil && (!d.quotes || bytes.IndexByte(text[start:r.size], '"') < 0) && q.state != quoted {
			return r, nil
		}
		for i := start; i < r.size; i++ {
			if c := text[i]; c > '"' && !d.delimiters[c] && (q.state == quoted || q.state == unquoted) {
				q.previous, q.bareQuote = c, false // Fast path: an ordinary byte inside a field changes no other state.
			} else if q.step(d, c) && delimiter != nil {
				delimiter(i)
			}
		}
		switch {
		case q.ambiguous():
			return r, errAmbiguous
		case q.state != quoted:
			return r, nil
		case r.size == len(text) && atEOF:
			return r, errUnclosed
		}
		q.multiline = true
	}
}

// A RecordEnd finds the end of the first CSV record of a text that arrives in pieces. The record
// ends with LF, and may have any of the usual delimiters. The zero value is ready to use.
type RecordEnd struct{ q quoting }

var usualDialect = func() *dialect {
	d := &dialect{quotes: true}
	for _, c := range []byte(usualDelimiters) {
		d.delimiters[c] = true
	}
	return d
}()

// Find returns the number of bytes of the next piece that belong to the record, and whether they end it.
func (e *RecordEnd) Find(piece []byte) (n int, ended bool) {
	for i, c := range piece {
		if e.q.step(usualDialect, c); c == '\n' && e.q.state != quoted {
			return i + 1, true
		}
	}
	return len(piece), false
}

// replaceCR changes each CR that ends a record into LF. The text must consist of whole records.
func (d *dialect) replaceCR(text []byte) {
	for d.cr && len(text) > 0 {
		r, _ := d.scan(text, true, nil) // Scanner.Next has already reported any error in these records
		if text[r.size-1] == '\r' {
			text[r.size-1] = '\n'
		}
		text = text[r.size:]
	}
}

// fieldState is the position of the parser within a CSV field.
type fieldState int

const (
	fieldStart fieldState = iota // the field has only spaces so far
	unquoted
	quoted
	afterQuote // just after a quote in a quoted field, which closes the field unless another quote follows
)

// quoting tracks the quotes of one record as spreadsheets do: a quote opens a field only at the
// field's start, and is an ordinary character elsewhere, as in 5" nails.
//
// CSV parsers disagree about a closing quote that is followed by more text, as in "Big" Joe: for
// some it ends the quoted part, for others it is data. Such a field is tolerated unless it affects
// where the record ends.
type quoting struct {
	state     fieldState
	previous  byte
	bareQuote bool // previous is a quote that no backslash precedes
	multiline bool // the current field has a line end inside its quotes
	odd       bool // the record so far has an odd number of quotes that no backslash precedes
	doubtful  bool // text followed a closing quote, and no field has ended with a quote since
	broken    bool // text followed the closing quote of a multiline field, which suggests that two stray quotes were paired
}

// ambiguous reports whether stray quotes make the end of the record unclear. It is called at the
// end of each line.
func (q *quoting) ambiguous() bool {
	return q.broken || q.doubtful && q.odd && q.state != quoted && !q.bareQuote
}

// step consumes a byte and reports whether it is a delimiter outside of quotes.
func (q *quoting) step(d *dialect, c byte) (delimiter bool) {
	previous, afterBareQuote, isQuote := q.previous, q.bareQuote, c == '"' && d.quotes
	if q.previous, q.bareQuote = c, isQuote && previous != '\\'; q.bareQuote {
		q.odd = !q.odd
	}
	switch {
	case q.state == quoted:
		if isQuote {
			q.state = afterQuote
		}
	case isQuote && (q.state == fieldStart || q.state == afterQuote && previous == '"'):
		q.state = quoted
	case d.delimiters[c] || c == '\r' || c == '\n':
		q.multiline, q.doubtful = false, q.doubtful && !afterBareQuote
		if q.state = unquoted; d.delimiters[c] {
			q.state = fieldStart
		}
		return d.delimiters[c]
	case c == ' ':
	case q.state == afterQuote:
		q.state, q.doubtful, q.broken = unquoted, true, q.broken || q.multiline
	default:
		q.state = unquoted
	}
	return false
}
