// Package split cuts a stream of text into chunks of whole lines, CSV records or records of several lines.
//
// Chunks are consecutive ranges of the input. Only a UTF-8 byte-order mark and the lines above a CSV header are in none
// of them, and [Scanner.Notes] reports the latter. Input that is not text, or whose records could be read in two ways,
// is refused with an [Error]. Time is linear in the input, and memory is a small multiple of [Options.MaxChunk].
//
// The line ends, the delimiter and the header are inferred from the first MiB. The boundaries of the chunks depend on
// the records near them, so that changing, inserting or deleting a record leaves almost all chunks of a large input as
// they were.
//
// Package dataset also infers delimiters and headers, by other rules. It reads the cells, so it must choose one
// delimiter, and it skips titles. This package only needs the ends of records, so it keeps every delimiter that fits,
// and it refuses a title because the user's program may need that line.
//
// This package is not offered to other programs, and may change in any release.
package split

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
)

// sampleBytes is the amount of input that is examined to infer its format. It is also the minimum
// size of each refill of the buffer.
const sampleBytes = 1 << 20

// An Error reports input that cannot be split. Its text names the cause and the remedy, in terms of
// the flags of shardy run.
type Error string

func (e Error) Error() string { return string(e) }

func refuse(format string, args ...any) error { return Error(fmt.Sprintf(format, args...)) }

// ErrEmpty reports an input without any text.
const ErrEmpty = Error("the input is empty")

// Options control how the input is cut. The last three fields apply to CSV only.
type Options struct {
	MaxChunk int // maximum size in bytes of any chunk, including the header
	// Size is the size in bytes that a chunk with its header exceeds only if it has a single record.
	// Chunks average almost half of it. If it is 0, it is chosen from Length.
	Size int
	// Halvings is the number of times that an automatic size is halved.
	Halvings uint8
	// Length is the size of the input in bytes. It may be 0 if the input exceeds both 12 MiB and Size,
	// because it then has no effect.
	Length      int64
	Records     int    // if positive, the number of records in each chunk but the last; Size is then ignored
	Layout      Layout // if set, cut between such records instead of lines
	RecordStart string // see Marked
	CSV         bool   // cut between records instead of lines
	// HeaderLine is the header's line number, counted from 1. If it is 0, the first non-blank line is
	// used and must look like a header.
	HeaderLine int
	Delimiter  byte // field separator; if 0, it is inferred
	NoQuotes   bool // quotes are ordinary characters, so every line is a record
}

// Scanner reads chunks from a stream.
type Scanner struct {
	opts    Options
	dialect dialect
	header  []byte
	notes   []string

	r       io.Reader
	readErr error  // why r has ended; it is reported once buf has been used up
	store   []byte // the memory of buf
	buf     []byte // the bytes that were read and are in no chunk yet
	offset  int64  // offset of buf[0] in the input
	line    int    // the number of the line that starts at buf[0]
	search  search
}

// NewScanner reads the beginning of the input, including the header of a CSV file.
func NewScanner(r io.Reader, o Options) (*Scanner, error) {
	s := &Scanner{opts: o, r: r, line: 1}
	s.fill()
	if err := refuseBinary(s.buf); err != nil {
		return nil, err
	}
	if bom := "\ufeff"; bytes.HasPrefix(s.buf, []byte(bom)) {
		s.consume(len(bom))
	}
	if len(s.buf) == 0 && s.atEOF() {
		return nil, ErrEmpty
	}
	s.dialect.cr = endsLinesWithCR(s.buf, o.CSV)
	if s.dialect.cr {
		s.notes = append(s.notes, "lines end with CR; the program receives them with LF")
	}
	if o.CSV {
		if err := s.readHeader(); err != nil {
			return nil, err
		}
	}
	s.dialect.layout = o.Layout
	s.dialect.recordStart = o.RecordStart
	if !o.CSV && o.Layout == "" {
		s.warnOfLayout()
	}
	s.search = s.newSearch()
	return s, nil
}

func (s *Scanner) newSearch() search {
	length := max(s.opts.Length-s.offset, 0)
	limit := s.opts.Size - len(s.header)
	if s.atEOF() {
		length = int64(len(s.buf))
	}
	if s.opts.Size == 0 {
		limit = max(automaticLimit(length, s.buf, &s.dialect)>>s.opts.Halvings, 1)
	}
	limit = max(min(limit, s.room()), 0)
	if length > 0 && length <= int64(limit) {
		return search{limit: limit, radius: limit} // Without candidates, the input is a single chunk.
	}
	return search{limit: limit, radius: limit / radiiPerChunk}
}

// room returns the maximum size of the records of a chunk.
func (s *Scanner) room() int { return s.opts.MaxChunk - len(s.header) }

// Header returns the CSV header with its line end, or nil if the input is not split as CSV.
func (s *Scanner) Header() []byte { return s.header }

// Notes describes the parts of the input that were left out or changed.
func (s *Scanner) Notes() []string { return s.notes }

// Offset returns the position in the input at which the next chunk starts.
func (s *Scanner) Offset() int64 { return s.offset }

// Line returns the number of the line on which the next chunk starts, counted from 1.
func (s *Scanner) Line() int { return s.line }

// Next returns the records of the next chunk, or its lines if the input is not CSV. They are valid
// until the next call. After the last record it returns io.EOF.
func (s *Scanner) Next() ([]byte, error) {
	cut := s.cutByContent
	if s.opts.Records > 0 {
		cut = s.cutByCount
	}
	chunk, err := cut()
	if err != nil {
		return nil, err
	}
	if chunk.size == 0 {
		return nil, io.EOF
	}
	s.line += chunk.lines
	return s.consume(chunk.size), nil
}

// Chunk builds a program's input from records that Next returned: the header and the records, with
// LF in place of a CR that ends a record. The result may be records itself. It is safe for concurrent
// use.
func (s *Scanner) Chunk(records []byte) []byte {
	if len(s.header) == 0 && !s.dialect.cr {
		return records
	}
	chunk := slices.Concat(s.header, records)
	s.dialect.replaceCR(chunk[:len(s.header)])
	s.dialect.replaceCR(chunk[len(s.header):])
	return chunk
}

func (s *Scanner) atEOF() bool { return s.readErr == io.EOF }

func (s *Scanner) consume(n int) []byte {
	taken := s.buf[:n:n]
	s.buf = s.buf[n:]
	s.offset += int64(n)
	return taken
}

// fill at least doubles the buffer, so that rescanning an incomplete record takes linear time overall.
func (s *Scanner) fill() {
	size := 2*len(s.buf) + sampleBytes
	if cap(s.store) < size {
		s.store = make([]byte, 0, size+size/2)
	}
	buf := append(s.store[:0:size], s.buf...)
	for len(buf) < cap(buf) && s.readErr == nil {
		var n int
		n, s.readErr = s.r.Read(buf[len(buf):cap(buf)])
		buf = buf[:len(buf)+n]
	}
	s.buf = buf
}

// record finds the record that follows the given ones in buf, reading more input as necessary. Its size is 0 at the end
// of the input.
func (s *Scanner) record(before record) (record, error) {
	at, line := before.size, s.line+before.lines
	for {
		r, err := s.scan(s.buf[at:])
		switch {
		case bytes.IndexByte(s.buf[at:at+r.size], 0) >= 0:
			return r, refuseNUL(line)
		case r.size > s.room():
			return r, s.refuseLong(line)
		case err == nil:
			return r, nil
		case !errors.Is(err, errIncomplete) && s.opts.Layout != "":
			return r, refuse("--split %s: the record on line %d %v", s.opts.Layout, line, err)
		case !errors.Is(err, errIncomplete):
			return r, refuse("the record on line %d %v: double each quote inside a quoted field, or add --no-quotes if fields "+
				"are never quoted, or name the delimiter with --delimiter", line, err)
		case s.readErr != nil:
			return r, s.readErr
		}
		s.fill()
	}
}

func (s *Scanner) scan(text []byte) (record, error) {
	if s.opts.Layout != "" {
		return s.dialect.scanLayout(text, s.atEOF())
	}
	return s.dialect.scan(text, s.atEOF(), nil)
}

func (s *Scanner) refuseLong(line int) error {
	if s.opts.Layout != "" {
		return refuse("--split %s: the record on line %d exceeds the maximum chunk size of %.1f MiB: pass so large a file with --data",
			s.opts.Layout, line, float64(s.opts.MaxChunk)/(1<<20))
	}
	remedy := ": use --split bytes=N to split inside lines"
	if s.dialect.quotes {
		remedy = ": is a quote left open? If fields are never quoted, add --no-quotes"
	}
	return refuse("line %d exceeds the maximum chunk size of %.1f MiB%s", line, float64(s.opts.MaxChunk)/(1<<20), remedy)
}
