package dataset

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/events/phrase"
)

// A tableScan reads a table once, before anything is computed. It checks every row and builds the
// index, and does not keep the values.
type tableScan struct {
	*tableRows
	allInputs               bool // every column supplies an input
	decimals                decimalEvidence
	missing, unknown, empty tally // missing numbers, strings that the network lacks, and empty rows
	last                    record
	buffer                  []byte
	visit                   func(*record) error // if set, is called for each sample
}

// A tally counts cells or rows of one kind, and remembers the first.
type tally struct {
	count, column int
	first         sighting
}

func (t *tally) add(r *record, column int) {
	if t.count++; t.count == 1 {
		t.column, t.first = column, sighting{r.line, r.cells[column]}
	}
}

func (s *tableScan) run() error {
	s.allInputs = s.columns.except(slices.Concat(s.inputs...)...) == nil
	records := newRecordReader(s.in, s.dialect, s.samples[0].start)
	for {
		r, err := records.read()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if err := s.add(&r); err != nil {
			return inputErrorf("%s: %w", s.in.name, err)
		}
	}
	if err := errors.Join(s.decimals.check(s.delimiter), s.checkTotals()); err != nil {
		return inputErrorf("%s: %w", s.in.name, err)
	}
	return nil
}

func (s *tableScan) add(r *record) (err error) {
	if r.isEmpty() {
		s.empty.add(r, 0)
		return nil
	}
	if s.empty.count > 0 && s.allInputs {
		// Spreadsheets write such rows as spacing, and pandas for a sample without values.
		return fmt.Errorf("line %d has only delimiters, and may be a sample of missing values: "+
			"write %s there or remove the line", s.empty.first.line, s.placeholder())
	}
	if s.columns.width == 1 && r.followsBlankLine() && (s.count > 0 || s.header != nil) {
		return fmt.Errorf("line %d is blank, which in a table of one column may be a missing value: "+
			"write %s there or remove the line", r.start.lines+1, s.placeholder())
	}
	if s.encoders != nil {
		s.buffer, err = s.appendSample(s.buffer[:0], r)
		if err != nil {
			return err
		}
	}
	if s.visit != nil {
		if err := s.visit(r); err != nil {
			return err
		}
	}
	s.observe(r)
	if len(s.index) == 0 || r.start.offset-s.index[len(s.index)-1].at.offset >= indexIntervalBytes {
		s.index = append(s.index, indexEntry{s.count, r.start})
	}
	s.count++
	s.last = record{cells: append(s.last.cells[:0], r.cells...), line: r.line}
	return nil
}

// placeholder returns what the user can write in a row that is meant as a sample without values.
func (s *tableScan) placeholder() string {
	switch {
	case s.encoders != nil:
		return "NA"
	case s.columns.width == 1:
		return `""`
	}
	return "a text"
}

// observe records the cells of a valid sample that deserve a note or decide the decimal mark.
func (s *tableScan) observe(r *record) {
	for i, e := range s.encoders {
		for _, column := range s.inputs[i] {
			switch text := strings.TrimSpace(r.cells[column]); {
			case e.port.Type == onnx.String:
				if _, known := e.lookUp(r.cells[column]); !known {
					s.unknown.add(r, column)
				}
			case isMissing(text):
				s.missing.add(r, column)
			case e.mark == decimalDetected:
				s.decimals.add(text, r.line)
			}
		}
	}
}

var totalsLabel = regexp.MustCompile(`(?i)^\s*((grand )?totals?|sum):?\s*$`)

// checkTotals refuses a last row that a spreadsheet has labelled as the sum of the others.
func (s *tableScan) checkTotals() error {
	if s.count < 2 {
		return nil
	}
	label := s.last.cells[0]
	if totalsLabel.MatchString(label) && !slices.Contains(slices.Concat(s.inputs...), 0) {
		return fmt.Errorf("line %d begins with %s, so it may hold totals and not a sample: remove the row, or rename it", s.last.line, quote(label))
	}
	return nil
}

func (s *tableScan) notes() (notes []string) {
	if t := s.missing; t.count > 0 {
		notes = append(notes, fmt.Sprintf("reading %s as NaN; the first is on line %d, column %s",
			phrase.Count(t.count, "missing value"), t.first.line, s.columns.label(t.column)))
	}
	if t := s.unknown; t.count > 0 {
		notes = append(notes, fmt.Sprintf("the network does not know the text in %s; the first is %s, column %s",
			phrase.Count(t.count, "cell"), t.first, s.columns.label(t.column)))
	}
	if t := s.empty; t.count > 0 {
		notes = append(notes, fmt.Sprintf("skipping %s without any value; the first is line %d", phrase.Count(t.count, "row"), t.first.line))
	}
	return notes
}
