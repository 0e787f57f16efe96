package split

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"unicode"
)

// usualDelimiters are the CSV delimiters that are tried if neither the options nor a "sep=" line
// specify one.
const usualDelimiters = ",;\t|"

// sampleRows is the number of records from which the delimiter and the header are inferred.
const sampleRows = 200

// sepLine matches the "sep=" line with which a file declares its delimiter to Excel.
var sepLine = regexp.MustCompile(`^"?(?i:sep)=([^"\r\n\x{80}-\x{10ffff}])"?[,;\t ]*[\r\n]*$`)

// readHeader skips the lines above the CSV header, infers the delimiters and stores them in
// s.dialect, and reads the header into s.header.
func (s *Scanner) readHeader() error {
	delimiters := usualDelimiters
	named, err := s.skipToHeader()
	if err != nil {
		return err
	}
	if named = cmp.Or(s.opts.Delimiter, named); named != 0 {
		delimiters = string([]byte{named})
	}
	if len(s.buf) < sampleBytes/2 {
		s.fill()
	}
	s.dialect.quotes = !s.opts.NoQuotes
	var tables []table
	for _, c := range []byte(delimiters) {
		tables = append(tables, s.sample(c))
	}
	fitting := fitHeader(tables)
	if s.opts.HeaderLine == 0 {
		if err := checkHeader(tables, fitting); err != nil {
			return err
		}
	}
	for _, t := range fitting {
		s.dialect.delimiters[t.delimiter] = true
	}
	if named != 0 {
		s.dialect.delimiters[named] = true
	} else if len(fitting) == 0 {
		s.dialect.delimiters = punctuation()
	}
	r, err := s.record(record{})
	if err != nil {
		return err
	}
	s.header = bytes.Clone(s.consume(r.size))
	s.line += r.lines
	return nil
}

// punctuation returns the delimiters to assume for a table that has one column or an unusual
// delimiter. Assuming too many delimiters can join or reject records, whereas missing the real one
// would cut quoted fields in two.
func punctuation() (set [256]bool) {
	for c := range rune(unicode.MaxASCII) {
		set[c] = !unicode.IsLetter(c) && !unicode.IsDigit(c) && c != '"' && c != '\r' && c != '\n'
	}
	return set
}

// skipToHeader drops the lines above Options.HeaderLine, or else blank lines and a sep= line. It
// returns the delimiter that a sep= line declares, or 0.
func (s *Scanner) skipToHeader() (delimiter byte, err error) {
	for ; ; s.line++ {
		r, err := s.record(record{})
		line := s.buf[:r.size]
		switch {
		case err != nil:
			return 0, err
		case r.size == 0 && s.opts.HeaderLine > 0:
			return 0, refuse("--header-line %d: the input ends after line %d", s.opts.HeaderLine, s.line-1)
		case r.size == 0:
			return 0, ErrEmpty
		case s.line == s.opts.HeaderLine:
			if s.line > 1 {
				s.notes = append(s.notes, fmt.Sprintf("the text above the header on line %d is left out", s.line))
			}
			return delimiter, nil
		case delimiter == 0 && sepLine.Match(line):
			delimiter = sepLine.FindSubmatch(line)[1][0]
			s.notes = append(s.notes, fmt.Sprintf("line %d names the delimiter %q and is left out", s.line, delimiter))
		case s.opts.HeaderLine == 0 && !blank(line):
			return delimiter, nil
		}
		s.consume(r.size)
	}
}

func blank(line []byte) bool { return len(bytes.Trim(line, " \r\n")) == 0 }

// A table is the beginning of the input, parsed with one delimiter. Blank lines are omitted.
type table struct {
	delimiter byte
	rows      []row
}

// A row holds the statistics of one sampled record, from which the header is inferred.
type row struct {
	line       int
	text       []byte
	afterBlank bool
	fields     int
	used       int // number of fields up to and including the last non-empty one
	filled     int // number of non-empty fields
	numbers    int
	firstEmpty bool
}

// sample parses up to sampleRows records from the buffer with the given delimiter, without
// consuming them. It stops at the first record that is incomplete or malformed.
func (s *Scanner) sample(delimiter byte) table {
	t, d := table{delimiter: delimiter}, s.dialect
	d.delimiters[delimiter] = true
	afterBlank := false
	for text, line := s.buf, s.line; len(text) > 0 && len(t.rows) < sampleRows; {
		next, start := row{line: line, afterBlank: afterBlank}, 0
		r, err := d.scan(text, s.atEOF(), func(at int) {
			next.add(text[start:at])
			start = at + 1
		})
		if err != nil {
			break
		}
		next.add(text[start:r.size])
		next.text = bytes.TrimRight(text[:r.size], "\r\n")
		if afterBlank = blank(next.text); !afterBlank {
			t.rows = append(t.rows, next)
		}
		text, line = text[r.size:], line+r.lines
	}
	return t
}

func (r *row) add(field []byte) {
	r.fields++
	if field = bytes.Trim(field, " \"\r\n"); len(field) == 0 {
		r.firstEmpty = r.firstEmpty || r.fields == 1
		return
	}
	r.used, r.filled = r.fields, r.filled+1
	if _, err := strconv.ParseFloat(string(field), 64); err == nil {
		r.numbers++
	}
}

func count(rows []row, is func(row) bool) (n int) {
	for _, r := range rows {
		if is(r) {
			n++
		}
	}
	return n
}

// rowsWith returns the number of rows that have the given number of fields.
func (t table) rowsWith(fields int) int {
	return count(t.rows, func(r row) bool { return r.fields == fields })
}

// width returns the most frequent number of fields above one, and the number of rows that have it.
func (t table) width() (fields, rows int) {
	for _, r := range t.rows {
		if n := t.rowsWith(r.fields); r.fields > 1 && n >= rows {
			fields, rows = r.fields, n
		}
	}
	return fields, rows
}

// fitHeader selects the delimiters that best fit the header. Among the tables whose first row has
// more than one field, it returns those with the largest number of rows that have as many fields as
// the first.
func fitHeader(tables []table) (best []table) {
	most := 0
	for _, t := range tables {
		if len(t.rows) == 0 || t.rows[0].fields == 1 {
			continue
		}
		if n := t.rowsWith(t.rows[0].fields); n > most {
			best, most = []table{t}, n
		} else if n == most {
			best = append(best, t)
		}
	}
	return best
}

// checkHeader returns an error if the first row looks like a title, a comment or metadata rather
// than a header. tables has the input parsed with each candidate delimiter, and fitting is the
// result of fitHeader.
func checkHeader(tables, fitting []table) error {
	t := slices.MaxFunc(slices.Concat(fitting, tables), func(a, b table) int {
		aFields, aRows := a.width()
		bFields, bRows := b.width()
		return cmp.Or(cmp.Compare(aRows, bRows), cmp.Compare(aFields, bFields))
	})
	for _, f := range fitting {
		if fields := f.rows[0].fields; len(f.rows) == 1 || f.rows[1].fields == fields && 2*f.rowsWith(fields) > len(f.rows) {
			t = f // Prefer a delimiter that fits the header. Any other that occurs more regularly is part of the data.
		}
	}
	other, why := t.otherHeader()
	if why == "" {
		return nil
	}
	first := t.rows[0]
	return refuse("line %d (%.60q) does not look like a header: %s. If the header is line %d (%.60q), add --header-line %[4]d, "+
		"which leaves out the lines above it; otherwise add --header-line %[1]d", first.line, first.text, why, other.line, other.text)
}

// otherHeader returns a row that is more likely to be the header than the first one, and the
// reason. The reason is empty if there is no such row.
func (t table) otherHeader() (other row, why string) {
	if len(t.rows) < 2 {
		return row{}, ""
	}
	first, rest := t.rows[0], t.rows[1:]
	wider := func(r row) bool { return r.used > first.fields }
	named := func(r row) bool { return r.filled == r.fields && r.numbers == 0 && r.fields == first.fields }
	if i := slices.IndexFunc(rest, wider); i >= 0 {
		if n := count(rest[i:], wider); n == len(rest) || n >= 2 && 2*n > len(rest[i:]) {
			return fullest(rest), "the records below it have more fields"
		}
	}
	if len(rest) >= 2 && count(rest, func(r row) bool { return r.fields >= first.used }) == 0 {
		return fullest(rest), "the records below it have fewer fields"
	}
	unnamed := first.fields - first.filled
	if first.firstEmpty {
		unnamed-- // pandas and R leave the column of row names unnamed
	}
	if full := fullest(rest); unnamed > 0 && full.filled > first.filled && (first.filled <= 1 || named(full)) {
		return full, "it has empty fields"
	}
	if len(rest) >= 2 && first.fields > 1 && rest[0].afterBlank && named(rest[0]) && !rest[1].afterBlank {
		return rest[0], "a blank line separates it from the table"
	}
	return row{}, ""
}

// fullest returns the first of the rows with the most non-empty fields. An empty first field counts
// as non-empty, because a header may leave the column of row names unnamed.
func fullest(rows []row) row {
	filled := func(r row) int {
		if r.firstEmpty {
			return r.filled + 1
		}
		return r.filled
	}
	return slices.MaxFunc(rows, func(a, b row) int { return cmp.Compare(filled(a), filled(b)) })
}
