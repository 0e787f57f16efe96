package dataset

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
)

// Rows is a table with a header, whose cells are read as texts.
type Rows struct {
	Columns []string // A column without a heading has an empty name.
	Notes   []string // complete after Scan

	file   *inputFile
	scan   tableScan
	padded bool // spaces align the cells
}

// OpenRows opens the named table, or stdin for "-". expected lists names that tell the header from titles above it.
// The caller must close the result.
func OpenRows(name string, stdin io.Reader, expected []string) (*Rows, error) {
	file, err := openInput(name, stdin)
	if err != nil {
		return nil, err
	}
	r := &Rows{file: file}
	if err := r.open(expected); err != nil {
		return nil, errors.Join(err, file.close())
	}
	return r, nil
}

func (r *Rows) open(expected []string) error {
	src, err := openSource(r.file, TableOptions{})
	t, isTable := src.(*tableSource)
	if !isTable {
		return cmp.Or(err, inputErrorf("%s is not a CSV table", r.file.name))
	}
	t.options = TableOptions{Header: "yes", Columns: expected}
	if err != nil || t.delimiter != blanks && !hasOnlyNumbers(t.sample) {
		t.texts = true
		if err := t.sampleTexts(strings.EqualFold(filepath.Ext(t.in.name), ".tsv")); err != nil {
			return err
		}
	}
	top, err := t.findTop(textInput)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(top.header.cells, isNumeral) {
		return inputErrorf("%s: line %d (%s) has numbers: begin the table with the names of its columns",
			t.in.name, top.header.line, listNames(top.header.cells))
	}
	form := tableForm{tableTop: top, columns: newColumnSet(top.header.cells)}
	r.Columns = form.columns.names
	if len(r.Columns) == 0 {
		return inputErrorf("%s has no columns", t.in.name)
	}
	if slices.Contains(expected, r.Columns[0]) && !isNumber(top.samples[0].cells[0]) {
		form.inputs = [][]int{{0}} // A last value such as "sum" is then no label of totals.
	}
	r.padded = t.padsCells(top.header) || !slices.Equal(r.Columns, top.header.cells[:len(r.Columns)])
	t.keepSpaces = !r.padded
	r.scan.tableRows = &tableRows{tableForm: form, in: t.in, dialect: t.dialect}
	r.Notes = slices.Concat(t.notes, t.topNotes(top))
	return nil
}

// isNumeral is isNumber without words such as "inf", which can name a column.
func isNumeral(cell string) bool { return isNumber(cell) && strings.ContainsAny(cell, "0123456789") }

// hasOnlyNumbers reports whether there is no text below the first record.
func hasOnlyNumbers(records []record) bool {
	hasText := func(r record) bool { return slices.ContainsFunc(r.cells, isText) }
	return len(records) > 0 && !slices.ContainsFunc(records[1:], hasText)
}

// Scan calls f with the cells of each row, which are valid during the call.
func (r *Rows) Scan(f func(cells []string) error) error {
	r.scan.visit = func(row *record) error {
		if err := r.scan.checkWidth(row); err != nil {
			return err
		}
		cells := row.cells[:len(r.Columns)]
		if err := r.removePadding(row); err != nil {
			return err
		}
		if len(cells) > 1 && slices.Equal(cells, r.Columns) {
			return fmt.Errorf("line %d repeats the header: remove it", row.line)
		}
		if err := f(cells); err != nil {
			return fmt.Errorf("line %d: %w", row.line, err)
		}
		return nil
	}
	err := r.scan.run()
	r.Notes = append(r.Notes, r.scan.notes()...)
	return err
}

// removePadding trims the cells of a padded table, except for those in quotes.
func (r *Rows) removePadding(row *record) error {
	if !r.padded || !slices.ContainsFunc(row.cells, func(c string) bool { return c != strings.TrimSpace(c) }) {
		return nil
	}
	raw, err := io.ReadAll(io.LimitReader(r.scan.in.from(row.start.offset), row.end-row.start.offset))
	rest := strings.ReplaceAll(string(raw), "\r\n", "\n")
	for i, cell := range row.cells {
		rest = strings.TrimLeft(rest, " \r\n")
		if r.scan.hasQuotes() && strings.HasPrefix(rest, `"`) {
			rest = rest[min(len(rest), len(cell)+strings.Count(cell, `"`)+len(`""`)):]
		} else {
			row.cells[i] = strings.TrimSpace(cell)
		}
		_, rest, _ = strings.Cut(rest, string(r.scan.delimiter))
	}
	return err
}

// Close closes the file and removes its temporary files.
func (r *Rows) Close() error { return r.file.close() }
