package split

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// A Layout says where a record of several lines ends.
type Layout string

// These are the layouts. Their values are those of the flag --split.
const (
	FASTA  Layout = "fasta"
	FASTQ  Layout = "fastq"
	SDF    Layout = "sdf"
	Marked Layout = "records" // A record begins at each line that starts with Options.RecordStart.
)

// Layouts lists all layouts.
var Layouts = []Layout{FASTA, FASTQ, SDF, Marked}

// A lineCursor reads the lines of one record.
type lineCursor struct {
	dialect *dialect
	text    []byte
	atEOF   bool

	taken record
	line  []byte // the next line with its end, or empty if the text has no further whole line
}

func (c *lineCursor) load() {
	rest := c.text[c.taken.size:]
	c.line = rest[:max(c.dialect.lineEnd(rest, c.atEOF), 0)]
}

func (c *lineCursor) more() bool { return len(c.line) > 0 }

func (c *lineCursor) startsWith(prefix string) bool { return bytes.HasPrefix(c.line, []byte(prefix)) }

// take adds the next line to the record, and returns its length without white space at either end.
func (c *lineCursor) take() int {
	length := len(bytes.TrimSpace(c.line))
	c.taken = c.taken.plus(record{size: len(c.line), lines: 1})
	c.load()
	return length
}

// takeUntil takes the lines before the next one that has a prefix, and returns the sum of their lengths.
func (c *lineCursor) takeUntil(prefix string) (length int) {
	for c.more() && !c.startsWith(prefix) {
		length += c.take()
	}
	return length
}

func (c *lineCursor) takeBlank() {
	for c.more() && len(bytes.TrimSpace(c.line)) == 0 {
		c.take()
	}
}

// scanLayout is scan for a dialect that has a layout. Its errors complete the phrase "the record on line 7".
func (d *dialect) scanLayout(text []byte, atEOF bool) (r record, err error) {
	if len(text) == 0 && atEOF {
		return r, nil
	}
	c := &lineCursor{dialect: d, text: text, atEOF: atEOF}
	c.load()
	switch d.layout {
	case FASTA:
		err = c.takeMarked(">")
	case FASTQ:
		err = c.takeRead()
	case SDF:
		err = c.takeMolecule()
	default:
		err = c.takeMarked(d.recordStart)
	}
	if !c.more() && !atEOF {
		return record{size: len(text)}, errIncomplete
	}
	return c.taken, err
}

func (c *lineCursor) takeHeading(mark string) error {
	c.takeBlank()
	if !c.startsWith(mark) {
		return fmt.Errorf("begins with %.40q instead of %q: remove any text before the record", bytes.TrimRight(c.line, "\r\n"), mark)
	}
	c.take()
	return nil
}

func (c *lineCursor) takeMarked(mark string) error {
	if err := c.takeHeading(mark); err != nil {
		return err
	}
	c.takeUntil(mark)
	if bytes.Contains(c.text[:c.taken.size], []byte("\n\ufeff"+mark)) { // Joining files leaves their marks within.
		return errors.New("is followed by a byte-order mark, which hides the next record: remove it")
	}
	return nil
}

// takeRead takes a FASTQ record. A line of qualities may begin with @ or +, so only their number shows where it ends.
func (c *lineCursor) takeRead() error {
	if err := c.takeHeading("@"); err != nil {
		return err
	}
	bases := c.takeUntil("+")
	if !c.more() {
		return errors.New("has no line that begins with +")
	}
	c.take()
	qualities := 0
	for c.more() && qualities < bases {
		qualities += c.take()
	}
	if qualities != bases {
		return fmt.Errorf("has %d bases, but another number of qualities", bases)
	}
	c.takeBlank()
	return nil
}

// takeMolecule takes an SDF record. Blank lines after it are the next molecule's header, unless they end the input.
func (c *lineCursor) takeMolecule() error {
	c.takeUntil("$$$$")
	if !c.more() {
		if !bytes.Contains(c.text, []byte("M  END")) {
			return errors.New("does not end with $$$$")
		}
		return nil
	}
	c.take()
	end := *c
	c.takeBlank()
	if c.more() {
		*c = end
	}
	return nil
}

var signatures = map[Layout]*regexp.Regexp{
	FASTA: regexp.MustCompile(`^\s*>[^\r\n]*[\r\n]+[A-Za-z*.-]+ *([\r\n]|$)`),
	FASTQ: regexp.MustCompile(`^\s*@[^\r\n]*[\r\n]+([A-Za-z.]+[\r\n]+)+\+`),
	SDF:   regexp.MustCompile(`^([^\r\n]*(\r\n|\r|\n)){3}[ \d]{6,}V[23]000`),
}

// warnOfLayout adds a note if the input is cut between lines although its records have several.
func (s *Scanner) warnOfLayout() {
	for layout, signature := range signatures {
		if signature.Match(s.buf) && !s.keepsWhole(layout) {
			s.notes = append(s.notes, fmt.Sprintf("the input looks like %s, and --split lines cuts its records apart, "+
				"so the program may lose some: use --split %s", strings.ToUpper(string(layout)), layout))
		}
	}
}

// keepsWhole reports whether the first records have equally many lines, of which Options.Records is a multiple.
func (s *Scanner) keepsWhole(layout Layout) bool {
	d := dialect{cr: s.dialect.cr, layout: layout}
	lines := 0
	for rest := s.buf; ; {
		r, err := d.scanLayout(rest, s.atEOF())
		if err != nil || r.size == 0 {
			return lines > 0 && s.opts.Records > 0 && s.opts.Records%lines == 0
		}
		if lines > 0 && r.lines != lines {
			return false
		}
		lines = r.lines
		rest = rest[r.size:]
	}
}
