package dataset

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// maxLineBytes limits a line of a corpus. Tokenising it takes many times as much memory.
const maxLineBytes = 8 << 20

// readLines reads one text per line. An empty line is a text too, so that the number of a result
// is that of its line.
func (c *Corpus) readLines(at position) textReader {
	lines := bufio.NewScanner(c.in.from(at.offset))
	lines.Buffer(nil, maxLineBytes)
	lines.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		n, line, err := bufio.ScanLines(data, atEOF)
		at.offset += int64(n)
		return n, line, err
	})
	return func() (textRecord, error) {
		at.lines++
		if lines.Scan() {
			return textRecord{text: lines.Text(), line: at.lines, end: at}, nil
		}
		if errors.Is(lines.Err(), bufio.ErrTooLong) {
			return textRecord{}, inputErrorf("%s: line %d is longer than %d MiB: put each text on a line of its own", c.in.name, at.lines, maxLineBytes>>20)
		}
		return textRecord{}, cmp.Or(lines.Err(), io.EOF)
	}
}

// openDocuments prepares to read one JSON document per line. It skips blank lines.
func (c *Corpus) openDocuments(o TableOptions) {
	field := "text"
	if len(o.Columns) > 0 {
		field = o.Columns[0]
	}
	c.idColumn = o.IDColumn
	c.readFrom = func(at position) textReader {
		next := c.readLines(at)
		return func() (r textRecord, err error) {
			for err == nil && strings.TrimSpace(r.text) == "" {
				r, err = next()
			}
			if err != nil {
				return r, err
			}
			return c.decodeDocument(r, field)
		}
	}
}

// decodeDocument replaces the text of r, which is a JSON object, with one of its fields.
func (c *Corpus) decodeDocument(r textRecord, field string) (textRecord, error) {
	if !utf8.ValidString(r.text) {
		return r, c.invalidUTF8(r.line)
	}
	var fields map[string]json.RawMessage
	if json.Unmarshal([]byte(r.text), &fields) != nil {
		return r, inputErrorf("%s: line %d is not a JSON object: put one object on each line", c.in.name, r.line)
	}
	missing := func(kind, name, flag string) error {
		return inputErrorf("%s: line %d has no %s in a field %s; its fields are %s: choose one with %s",
			c.in.name, r.line, kind, quote(name), listNames(slices.Sorted(maps.Keys(fields))), flag)
	}
	if raw := fields[field]; string(raw) == "null" || json.Unmarshal(raw, &r.text) != nil {
		return r, missing("string", field, "--columns")
	}
	if c.idColumn == "" {
		return r, nil
	}
	var number json.Number
	if raw := fields[c.idColumn]; string(raw) == "null" || json.Unmarshal(raw, &r.id) != nil && json.Unmarshal(raw, &number) != nil {
		return r, missing("string or number", c.idColumn, "--id-column")
	}
	r.id += string(number)
	return r, nil
}

// A textTable describes the columns of a corpus that is a table.
type textTable struct {
	delimiter rune
	unquoted  bool // a quote is an ordinary character
	columns   *columnSet
	text, id  int // id is -1 if there is no such column
}

// openTable prepares to read one text per row. A header cannot be told from a row of texts, so the
// options must say whether there is one.
func (c *Corpus) openTable(head []byte, tabs bool, o TableOptions) error {
	t := textTable{id: -1}
	t.delimiter, c.start = detectDelimiter(c.in, head)
	if tabs {
		t.delimiter = '\t'
	}
	if t.unquoted = t.delimiter == '\t' && !c.hasValidQuotes(); t.unquoted {
		c.Notes = append(c.Notes, "the quotes in "+c.in.name+" do not enclose cells, so they are read as part of the texts")
	}
	first, end, err := c.readRecords(&t, c.start)()
	switch {
	case errors.Is(err, io.EOF):
		return inputErrorf("%s has no texts", c.in.name)
	case err != nil:
		return err
	case o.Header == "no":
		t.columns = &columnSet{width: len(first.cells)}
	case o.Header == "yes" || o.namesColumns():
		t.columns, c.start = newColumnSet(first.cells), end
	default:
		return inputErrorf("%s is a table whose first row is %s: name the column of texts with --columns, or set --header to yes or no", c.in.name, listNames(first.cells))
	}
	if len(first.cells) == 1 && !tabs && !t.unquoted || t.delimiter == blanks {
		t.delimiter = ',' // what was detected is part of the texts
	}
	if err := t.chooseColumns(o); err != nil {
		return inputErrorf("%s: %w", c.in.name, err)
	}
	if t.id >= 0 && o.Header != "no" {
		c.idColumn = t.columns.names[t.id]
	}
	if t.id >= 0 {
		c.idColumn = cmp.Or(c.idColumn, "sample")
	}
	c.readFrom = func(at position) textReader { return c.readRows(&t, at) }
	return nil
}

func (t *textTable) chooseColumns(o TableOptions) (err error) {
	if o.IDColumn != "" {
		ids, err := t.columns.resolve("--id-column", o.IDColumn)
		if err != nil {
			return err
		}
		if t.id = ids[0]; len(ids) > 1 {
			return inputErrorf("--id-column %s: want one column", o.IDColumn)
		}
	}
	candidates := t.columns.except(t.id)
	if len(o.Columns) > 0 {
		if candidates, err = t.columns.resolve("--columns", o.Columns[0]); err != nil {
			return err
		}
	}
	if len(candidates) != 1 {
		return inputErrorf("choose one column of texts with --columns; the columns are %s", t.columns.labels(t.columns.except()))
	}
	t.text = candidates[0]
	return nil
}

// hasValidQuotes reports whether a table with tabs follows the quoting rules of CSV. Many collections of
// texts do not, because a text without tabs and line breaks needs no quotes.
func (c *Corpus) hasValidQuotes() bool {
	for records := newRecordReader(c.in, '\t', c.start); ; {
		if _, err := records.read(); err != nil {
			_, malformed := errors.AsType[*InputError](err)
			return !malformed
		}
	}
}

// readRecords returns a function that reads the next record of a table, and the position after it.
func (c *Corpus) readRecords(t *textTable, at position) func() (record, position, error) {
	if t.unquoted {
		next := c.readLines(at)
		return func() (r record, end position, err error) {
			var line textRecord
			for err == nil && line.text == "" {
				line, err = next()
			}
			r, at = record{cells: strings.Split(line.text, "\t"), line: line.line, start: at}, line.end
			return r, at, err
		}
	}
	records := newRecordReader(c.in, t.delimiter, at)
	if t.columns != nil { // The header has been read.
		records.csv.TrimLeadingSpace = false // Spaces can change the tokens.
	}
	return func() (record, position, error) {
		r, err := records.read()
		return r, records.next, err
	}
}

func (c *Corpus) readRows(t *textTable, at position) textReader {
	in, next := c.in, c.readRecords(t, at)
	return func() (textRecord, error) {
		r, end, err := next()
		switch {
		case err != nil:
			return textRecord{}, err
		case len(r.cells) != t.columns.width && t.unquoted:
			return textRecord{}, inputErrorf("%s: line %d has %d cells, but the first row has %d: remove tabs and line breaks from the texts, or correct the file's quotes", in.name, r.line, len(r.cells), t.columns.width)
		case len(r.cells) != t.columns.width:
			return textRecord{}, inputErrorf("%s: line %d has %d cells, but the first row has %d: put a text that contains %q in quotes", in.name, r.line, len(r.cells), t.columns.width, t.delimiter)
		case len(r.cells) == 1 && r.followsBlankLine():
			return textRecord{}, inputErrorf(`%s: line %d is blank, which may be an empty text: write "" there or remove the line`, in.name, r.start.lines+1)
		}
		text := textRecord{text: r.cells[t.text], line: r.line, end: end}
		if t.id >= 0 {
			text.id = strings.TrimSpace(r.cells[t.id])
		}
		return text, nil
	}
}
