package dataset

import (
	"bytes"
	"encoding/binary"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/network/plan"
)

// table is rows of numbers in a file: all inputs of a sample one after the other, perhaps below a header.
type table struct {
	in      *inputFile
	comma   rune
	inputs  []plan.Port
	columns int // numbers in a row
	index   []rowOffset
}

// mark is where a row begins, so that nobody has to read all before it.
type rowOffset struct {
	row    int
	offset int64
}

const indexIntervalBytes = 64 << 10 // from mark to mark

// readTable holds every row against the network, and remembers only where some of them are.
func readTable(ports []plan.Port, in *inputFile, head []byte) (*Samples, error) {
	if bytes.ContainsRune(head[:min(len(head), 1000)], 0) {
		return nil, inputErrorf("%s is no table, picture (PNG, JPEG) or NumPy array", in.name)
	}
	t := &table{in: in, inputs: ports}
	for _, p := range ports {
		t.columns += p.Count()
	}
	start := int64(0)
	if bytes.HasPrefix(head, []byte("\ufeff")) {
		start = 3
	}
	t.comma = detectDelimiter(head[start:], t.columns)
	count := 0
	var notes []string
	r := t.readerAt(start)
	for row := 1; ; row++ {
		at := start + r.InputOffset()
		fields, err := r.Read()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, inputErrorf("%s: %w", in.name, err)
		}
		line, _ := r.FieldPos(0)
		_, bad := t.appendRow(nil, fields)
		if bad != "" && row == 1 {
			if slices.ContainsFunc(fields, t.isNumber) {
				notes = append(notes, fmt.Sprintf("line %d of %s is left out as a header, because %q is not a number", line, in.name, bad))
			}
			continue // the header
		}
		if len(fields) != t.columns {
			return nil, inputErrorf("%s: line %d has %d numbers, the network takes %d: %s", in.name, line, len(fields), t.columns, formatPorts(ports))
		}
		if bad != "" {
			return nil, inputErrorf("%s: line %d has %q, which is no number", in.name, line, bad)
		}
		if len(t.index) == 0 || at-t.index[len(t.index)-1].offset >= indexIntervalBytes {
			t.index = append(t.index, rowOffset{count, at})
		}
		count++
	}
	if count == 0 {
		return nil, inputErrorf("%s has no rows of numbers", in.name)
	}
	return &Samples{Count: count, Read: t.read, Notes: notes}, nil
}

func (t *table) isNumber(field string) bool {
	_, bad := t.appendRow(nil, []string{field})
	return field != "" && bad == ""
}

func (t *table) readerAt(at int64) *csv.Reader {
	r := csv.NewReader(io.NewSectionReader(t.in, at, t.in.size-at))
	r.Comma, r.FieldsPerRecord, r.TrimLeadingSpace, r.ReuseRecord = t.comma, -1, true, true
	return r
}

// numbers appends a row as the workers get it; bad is the first field that is none.
func (t *table) appendRow(to []byte, fields []string) (all []byte, bad string) {
	for _, field := range fields {
		text := strings.TrimSpace(field)
		if t.comma != ',' && !strings.Contains(text, ".") {
			text = strings.Replace(text, ",", ".", 1)
		}
		x, err := strconv.ParseFloat(text, 32)
		if err != nil && bad == "" {
			bad = field
		}
		to = binary.LittleEndian.AppendUint32(to, math.Float32bits(float32(x)))
	}
	return to, bad
}

func (t *table) read(at, count int) ([]byte, error) {
	i, found := slices.BinarySearchFunc(t.index, at, func(m rowOffset, at int) int { return m.row - at })
	if !found {
		i--
	}
	r := t.readerAt(t.index[i].offset)
	all := make([]byte, 0, 4*t.columns*count)
	for row := t.index[i].row; row < at+count; row++ {
		fields, err := r.Read()
		if err != nil {
			return nil, inputErrorf("%s changed while it was read: %w", t.in.name, err)
		}
		if row < at {
			continue
		}
		var bad string
		if all, bad = t.appendRow(all, fields); bad != "" || len(fields) != t.columns {
			return nil, inputErrorf("%s changed while it was read", t.in.name)
		}
	}
	return all, nil
}

// delimiter is what stands between the numbers of a row: whichever makes as many as are wanted.
func detectDelimiter(data []byte, want int) rune {
	lines := bytes.SplitN(data, []byte("\n"), 3)
	for _, c := range ",;\t" {
		for _, line := range lines[:min(len(lines), 2)] {
			if bytes.Count(line, []byte(string(c)))+1 == want && want > 1 {
				return c
			}
		}
	}
	return ','
}
