package dataset

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// textInput is what a table of texts supplies. It has two columns for pairs.
var textInput = []tableInput{{name: "text"}}

// openTable prepares to read one text or pair per row.
func (c *Corpus) openTable(tabs bool, o TableOptions) error {
	in, note, err := fromWindows1252(c.in)
	if err != nil && !errors.Is(err, errMixedEncodings) { // Scan finds the invalid rows, and may skip them.
		return err
	}
	t := &tableSource{in: in, options: o, dialect: dialect{texts: true}}
	if note != "" {
		t.notes = []string{note}
	}
	if err := t.sampleTexts(tabs); err != nil {
		return err
	}
	f, err := t.form(textInput)
	if err != nil {
		return err
	}
	c.Texts = len(f.inputs[0])
	if c.Texts > 2 || c.Texts == 2 && len(o.Columns) == 0 {
		return inputErrorf("%s: choose one column of texts with --columns, or two for pairs; the columns are %s",
			in.name, f.columns.labels(f.columns.except()))
	}
	t.keepSpaces = !t.padsCells(f.header) // Spaces can change the tokens.
	rows := &tableRows{tableForm: f, in: in, dialect: t.dialect}
	scan := tableScan{tableRows: rows}
	if err := scan.run(); err != nil {
		return err
	}
	c.in = in
	c.start = f.samples[0].start
	c.idColumn = f.idHeading()
	c.readFrom = rows.readTexts
	c.Notes = slices.Concat(t.notes, t.topNotes(f.tableTop), f.notes, scan.notes())
	return nil
}

// sampleTexts detects the dialect and reads the first records. A header cannot be told from a row of texts, so the
// options must say whether there is one.
func (t *tableSource) sampleTexts(tabs bool) error {
	head, err := t.in.head()
	if err != nil {
		return err
	}
	var start position
	t.delimiter, start = t.detectDelimiter(t.in, head)
	if tabs {
		t.delimiter = '\t'
	} else if t.delimiter == blanks {
		t.delimiter = ','
	}
	t.unquoted = t.delimiter == '\t' && !t.hasValidQuotes(start)
	if t.unquoted {
		t.notes = append(t.notes,
			"the quotes in "+t.in.name+" do not enclose cells, so they are read as part of the texts")
	}
	t.sample, err = newRecordReader(t.in, t.dialect, start).sample()
	if err != nil {
		return err
	}
	if len(t.sample) > 0 && t.options.Header == "" && t.options.namedColumns() == nil {
		return inputErrorf("%s is a table whose first row is %s: name the column of texts with --columns, "+
			"or set --header to yes or no", t.in.name, listNames(t.sample[0].cells))
	}
	top, err := t.findTop(textInput)
	if err != nil || tabs || t.unquoted || len(cmp.Or(top.header, &top.samples[0]).cells) > 1 {
		return err
	}
	t.delimiter = ',' // The table has one column, so the detected delimiter is part of the texts.
	t.sample, err = newRecordReader(t.in, t.dialect, start).sample()
	return err
}

// hasValidQuotes reports whether a table with tabs follows the quoting rules of CSV. Many collections of
// texts do not, because a text without tabs and line breaks needs no quotes.
func (t *tableSource) hasValidQuotes(start position) bool {
	for records := newRecordReader(t.in, t.dialect, start); ; {
		if _, err := records.read(); err != nil {
			_, malformed := errors.AsType[*InputError](err)
			return !malformed || errors.Is(err, errManyCells)
		}
	}
}

// padsCells reports whether the header has spaces after its delimiters.
func (t *tableSource) padsCells(header *record) bool {
	if header == nil {
		return false
	}
	exact := t.dialect
	exact.keepSpaces = true
	for records := newRecordReader(t.in, exact, header.start); ; {
		r, err := records.read()
		if err != nil { // A quote after a space is valid only if the space is trimmed.
			return true
		}
		if r.line >= header.line {
			return !slices.Equal(r.cells[1:], header.cells[1:])
		}
	}
}

func (t *tableRows) readTexts(at position) textReader {
	records := newRecordReader(t.in, t.dialect, at)
	return func() (textRecord, error) {
		r, err := records.read()
		for err == nil && r.isEmpty() {
			r, err = records.read()
		}
		if err != nil {
			return textRecord{}, err
		}
		row := textRecord{line: r.line, end: records.next}
		if err := t.checkWidth(&r); err != nil {
			row.broken = fmt.Errorf("%w: put a text that contains %q or a line break in quotes, and double its quotes",
				err, t.delimiter)
			return row, nil
		}
		for _, column := range t.inputs[0] {
			row.texts = append(row.texts, r.cells[column])
		}
		if t.id >= 0 {
			row.id = strings.TrimSpace(r.cells[t.id])
		}
		row.broken = row.check()
		return row, nil
	}
}
