package dataset

import (
	"bufio"
	"encoding/csv"
	"errors"
	"io"
	"slices"
	"strings"
)

// blanks is the delimiter of a table whose cells are separated by any number of spaces, as
// numpy.savetxt writes it. Such a table has no quotes.
const blanks = ' '

// A position is a place between two lines of a file.
type position struct {
	offset int64
	lines  int // number of lines before it
}

// A record is a line of a table that is not blank, or several lines if a cell has line breaks.
type record struct {
	cells []string
	line  int
	start position // the end of the previous record
	end   int64    // the offset after it
}

// isEmpty reports whether the record consists of delimiters only.
func (r *record) isEmpty() bool { return len(r.cells) > 1 && filledWidth(r.cells) == 0 }

// followsBlankLine reports whether there is a blank line before the record.
func (r *record) followsBlankLine() bool { return r.line > r.start.lines+1 }

// filledWidth returns the number of cells without the empty ones at the end.
func filledWidth(cells []string) int {
	n := len(cells)
	for n > 0 && strings.TrimSpace(cells[n-1]) == "" {
		n--
	}
	return n
}

// A dialect says how the lines of a table are divided into cells.
type dialect struct {
	delimiter  rune
	unquoted   bool // a quote is an ordinary character
	keepSpaces bool // the spaces after a delimiter belong to the cell
	texts      bool // the cells are texts for a tokenizer
	values     int  // see [TableOptions.Values]
}

func (d dialect) hasQuotes() bool { return d.delimiter != blanks && !d.unquoted }

// A recordReader reads the records of a table from a given position.
type recordReader struct {
	dialect
	name   string
	source *lineEndReader
	csv    *csv.Reader   // nil if the table has no quotes
	lines  *bufio.Reader // nil unless csv is
	origin position
	next   position
}

func newRecordReader(in *inputFile, d dialect, at position) *recordReader {
	source := &lineEndReader{from: bufio.NewReader(in.from(at.offset)), dialect: d}
	r := &recordReader{dialect: d, name: in.name, source: source, origin: at, next: at}
	source.checkRow = func() error { return d.checkRow(in.from(r.next.offset)) }
	if !d.hasQuotes() {
		r.lines = bufio.NewReader(r.source)
		return r
	}
	r.csv = csv.NewReader(r.source)
	r.csv.Comma = d.delimiter
	r.csv.FieldsPerRecord = -1
	r.csv.ReuseRecord = true
	// Trimming would also remove the tabs around an empty cell.
	r.csv.TrimLeadingSpace = d.delimiter != '\t' && !d.keepSpaces
	return r
}

// read returns the next record, whose cells are valid until the next call, or io.EOF.
func (r *recordReader) read() (rec record, err error) {
	rec.start = r.next
	for len(rec.cells) == 0 && err == nil {
		r.source.sinceRecord = 0
		if r.csv != nil {
			rec.cells, rec.line, err = r.readCSV()
		} else {
			rec.cells, rec.line, err = r.readUnquoted()
		}
	}
	rec.end = r.next.offset
	if e, ok := errors.AsType[*csv.ParseError](err); ok {
		return rec, inputErrorf("%s: line %d has a misplaced or unclosed quote: put the whole cell in quotes, and double any quote in it", r.name, r.origin.lines+e.StartLine)
	}
	if errors.Is(err, errLargeRow) {
		return rec, inputErrorf("%s: at line %d, %w", r.name, r.next.lines+1, err)
	}
	return rec, err
}

// readCSV returns no cells for a line of spaces.
func (r *recordReader) readCSV() (cells []string, line int, err error) {
	if cells, err = r.csv.Read(); err != nil {
		return nil, 0, err
	}
	line, column := r.csv.FieldPos(0)
	lastLine, _ := r.csv.FieldPos(len(cells) - 1)
	r.next = position{r.origin.offset + r.csv.InputOffset(), r.origin.lines + lastLine + strings.Count(cells[len(cells)-1], "\n")}
	// An empty cell in column 1 was quoted, which is how pandas writes a lone missing value.
	if len(cells) == 1 && filledWidth(cells) == 0 && (column > 1 || cells[0] != "") {
		cells = nil
	}
	return cells, r.origin.lines + line, nil
}

func (r *recordReader) readUnquoted() (cells []string, line int, err error) {
	text, err := r.lines.ReadString('\n')
	if err != nil && (text == "" || !errors.Is(err, io.EOF)) {
		return nil, 0, err
	}
	r.next = position{r.next.offset + int64(len(text)), r.next.lines + 1}
	text = strings.TrimSuffix(strings.TrimSuffix(text, "\n"), "\r")
	if r.delimiter != blanks && text != "" {
		return strings.Split(text, string(r.delimiter)), r.next.lines, nil
	}
	if cells = strings.Fields(text); len(cells) > 1 && cells[0] == "#" {
		cells = cells[1:]
		cells[0] = commentPrefix + cells[0]
	}
	return cells, r.next.lines, nil
}

// sample returns the first records that are not empty, from which the table's form is detected. Their
// start precedes the empty records above them. With an error, it returns the records before that.
func (r *recordReader) sample() (records []record, err error) {
	start := r.next
	for len(records) < 3 || len(records) < 100 && r.next.offset < 256<<10 {
		rec, err := r.read()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return records, err
		}
		if !rec.isEmpty() {
			records = append(records, record{cells: slices.Clone(rec.cells), line: rec.line, start: start, end: rec.end})
			start = r.next
		}
	}
	return records, nil
}

// lineEndReader replaces a carriage return that ends a line on its own by a line feed. It does not
// change offsets.
type lineEndReader struct {
	from        *bufio.Reader
	dialect     dialect
	quoted      bool
	sinceRecord int // bytes read since the reader's user has reset this field

	checkRow func() error // is called once for a row that exceeds longRowBytes
	refusal  error        // its result
}

func (r *lineEndReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	wasShort := r.sinceRecord <= longRowBytes
	r.sinceRecord += n
	if wasShort && r.sinceRecord > longRowBytes {
		r.refusal = r.checkRow()
	}
	if r.refusal != nil {
		return 0, r.refusal
	}
	for i, c := range p[:n] {
		switch {
		case c == '"' && r.dialect.hasQuotes():
			r.quoted = !r.quoted
		// Without quotes, a carriage return in a text cannot be told from the end of a line.
		case c == '\r' && !r.quoted && !r.dialect.unquoted:
			following := p[i+1 : n]
			if len(following) == 0 {
				following, _ = r.from.Peek(1) // the next Read returns the error again
			}
			if len(following) == 0 || following[0] != '\n' {
				p[i] = '\n'
			}
		}
	}
	return n, err
}
