package dataset

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
	"github.com/shardy-network/orchestrator/actors/network/plan"
)

// table is a CSV file with an optional header. Each row holds all inputs of one sample,
// concatenated.
type table struct {
	in       *inputFile
	comma    rune
	inputs   []plan.Port
	columns  int // number of values per row
	index    []rowOffset
	encoders []*encoder
}

// rowOffset is an entry of a table's sparse index, which allows reading a row without parsing all
// rows before it.
type rowOffset struct {
	row    int
	offset int64
}

const indexIntervalBytes = 64 << 10 // minimum distance between index entries

// readTable checks every row against the network's inputs and builds a sparse index of the rows. It
// does not keep their values.
func readTable(ports []plan.Port, in *inputFile, head []byte) (*Samples, error) {
	if bytes.ContainsRune(head[:min(len(head), 1000)], 0) {
		return nil, inputErrorf("%s is not a CSV table, an image (PNG, JPEG) or a NumPy array", in.name)
	}
	t := &table{in: in, inputs: ports}
	for _, p := range ports {
		t.columns += p.Count()
		t.encoders = append(t.encoders, slices.Repeat([]*encoder{newEncoder(p)}, p.Count())...)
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
				notes = append(notes, fmt.Sprintf("skipping line %d of %s as a header, because %q is not a number", line, in.name, bad))
			}
			continue // skip the header
		}
		if len(fields) != t.columns {
			return nil, inputErrorf("%s: line %d has %d values, but the network expects %d (%s)", in.name, line, len(fields), t.columns, formatPorts(ports))
		}
		if bad != "" {
			return nil, inputErrorf("%s: line %d: %q is not a number", in.name, line, bad)
		}
		if i := slices.Index(fields, ""); i >= 0 {
			return nil, inputErrorf("%s: line %d: value %d is empty; fill it in or remove the row", in.name, line, i+1)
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

// appendRow parses the fields as numbers, appends them to the given slice as little-endian float32
// values, and returns the extended slice. bad is the first non-empty field that is not a number. An
// empty field is appended as 0.
func (t *table) appendRow(to []byte, fields []string) (all []byte, bad string) {
	for i, field := range fields {
		e := t.encoders[min(i, len(t.encoders)-1)]
		if e.port.Type == onnx.String {
			to = e.appendString(to, field)
			continue
		}
		text := strings.TrimSpace(field)
		if t.comma != ',' && !strings.Contains(text, ".") {
			text = strings.Replace(text, ",", ".", 1)
		}
		var err error
		if n, notInt := strconv.ParseInt(text, 10, 64); notInt == nil {
			to, err = e.appendInt(to, n)
		} else if x, notFloat := strconv.ParseFloat(text, 64); notFloat == nil {
			to, err = e.appendFloat(to, x)
		} else {
			err = notFloat
		}
		if err != nil && bad == "" {
			bad = field
		}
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
			return nil, inputErrorf("%s changed while it was being read: %w", t.in.name, err)
		}
		if row < at {
			continue
		}
		var bad string
		if all, bad = t.appendRow(all, fields); bad != "" || len(fields) != t.columns {
			return nil, inputErrorf("%s changed while it was being read", t.in.name)
		}
	}
	return all, nil
}

// detectDelimiter returns the first of comma, semicolon and tab that splits one of the first two
// lines into want fields. The default is a comma.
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

// TableOptions says how the columns of a table are used.
type TableOptions struct{}

// CheckUnused returns an error if an option is set although the named input is not a table.
func (TableOptions) CheckUnused(string) error { return nil }

type tableSource struct {
	in   *inputFile
	head []byte
}

func openTable(in *inputFile, head []byte, _ TableOptions) (source, error) {
	return tableSource{in, head}, nil
}

func (tableSource) shapes([]onnx.Value, map[string][]int) (map[string][]int, error) { return nil, nil }

func (t tableSource) samples(r *Reader) (*Samples, error) { return readTable(r.Inputs, t.in, t.head) }
