package dataset

import (
	"cmp"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// TableOptions says how a table is read. The first fields hold the values of the flags --columns,
// --id-column, --header and --decimal of "shardy infer", and are empty by default.
type TableOptions struct {
	Columns  []string // names, positions from 1, or ranges of positions such as "2-5"
	IDColumn string   // a name or a position
	Header   string   // "yes" or "no"
	Decimal  string   // "point" or "comma"

	// Values is the most values that the network can take from a row. A much larger row is refused.
	Values int
}

func (o TableOptions) validate() error {
	switch {
	case !slices.Contains([]string{"", "yes", "no"}, o.Header):
		return inputErrorf("--header %s: want yes or no", o.Header)
	case !slices.Contains([]decimalMark{decimalDetected, decimalPoint, decimalComma}, decimalMark(o.Decimal)):
		return inputErrorf("--decimal %s: want point or comma", o.Decimal)
	}
	return nil
}

// CheckUnused returns an error if an option is set although the named input is not a table.
func (o TableOptions) CheckUnused(name string) error {
	if len(o.Columns) > 0 || o.IDColumn != "" || o.Header != "" || o.Decimal != "" {
		return inputErrorf("--columns, --id-column, --header and --decimal apply only to a table, which %s is not", name)
	}
	return nil
}

// namedColumns returns the columns to which the options refer by name, which implies a header.
func (o TableOptions) namedColumns() (named []tableInput) {
	for _, s := range append([]string{o.IDColumn}, o.Columns...) {
		if s != "" && !positionRange.MatchString(s) {
			named = append(named, tableInput{name: s, width: 1})
		}
	}
	return named
}

// tableSource is a text file with one sample per row.
type tableSource struct {
	in      *inputFile // in UTF-8
	options TableOptions
	dialect
	sample []record // the first records
	notes  []string
}

func openTable(original *inputFile, head []byte, o TableOptions) (source, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	in, note, err := toUTF8(original, head)
	if err != nil {
		return nil, err
	}
	if head, err = in.head(); err != nil {
		return nil, err
	}
	t := &tableSource{in: in, options: o, dialect: dialect{values: o.Values}}
	if note != "" {
		t.notes = []string{note}
	}
	var start position
	t.delimiter, start = t.detectDelimiter(in, head)
	t.sample, err = newRecordReader(in, t.dialect, start).sample()
	return t, err
}

// A tableForm describes where the samples of a table and the values of each input are.
type tableForm struct {
	tableTop
	columns *columnSet
	assignment
}

func (t *tableSource) form(inputs []tableInput) (f tableForm, err error) {
	if f.tableTop, err = t.findTop(inputs); err != nil {
		return f, err
	}
	if f.header != nil {
		f.columns = newColumnSet(f.header.cells)
	} else {
		f.columns = &columnSet{width: t.widthWithoutHeader(f.samples, inputs)}
	}
	if err := f.checkWidth(&f.samples[0]); err != nil && !t.texts { // A row of texts may be skipped.
		return f, inputErrorf("%s: %w", t.in.name, err)
	}
	if f.assignment, err = f.columns.assign(inputs, t.options); err != nil {
		return f, inputErrorf("%s: %w", t.in.name, err)
	}
	return f, nil
}

// widthWithoutHeader returns the number of columns. Empty cells at the end of all rows are missing
// values if the network needs them, and otherwise trailing delimiters.
func (t *tableSource) widthWithoutHeader(samples []record, inputs []tableInput) int {
	needed := 0
	for _, in := range inputs {
		needed += in.width
	}
	if t.options.IDColumn != "" {
		needed++
	}
	width := len(samples[0].cells)
	if len(t.options.Columns) > 0 {
		return width
	}
	for _, r := range samples {
		needed = max(needed, filledWidth(r.cells))
	}
	return max(min(width, needed), 1)
}

func (t *tableSource) shapes(inputs []onnx.Value, given map[string][]int) (map[string][]int, error) {
	shapes := map[string][]int{}
	var needs []tableInput
	for _, v := range inputs {
		dims := given[v.Name]
		if dims == nil {
			dims = rowShape(v)
			if open := slices.Index(dims, 0); open >= 0 && slices.Contains(dims[open+1:], 0) {
				return nil, nil // one width cannot determine two axes
			}
			if hasOpenShape(v) {
				shapes[v.Name] = dims
			}
		}
		needs = append(needs, tableInput{v.Name, elementCount(dims)})
	}
	if !slices.ContainsFunc(needs, func(in tableInput) bool { return in.width == 0 }) {
		return shapes, nil
	}
	f, err := t.form(needs)
	if err != nil {
		return nil, err
	}
	for i, v := range inputs {
		dims := shapes[v.Name]
		if open := slices.Index(dims, 0); open >= 0 {
			dims[open] = 1
			width, step := len(f.inputs[i]), elementCount(dims)
			if dims[open] = width / step; width%step != 0 {
				return nil, inputErrorf("%s has %d columns for input %q, which needs a multiple of %d: see --columns", t.in.name, width, v.Name, step)
			}
		}
	}
	return shapes, nil
}

// rowShape returns the shape of an input with a dynamic batch size set to 1, and any other dynamic
// axis to 0.
func rowShape(v onnx.Value) (dims []int) {
	if v.Any {
		return []int{1, 0}
	}
	for _, d := range v.Dims {
		dims = append(dims, int(d.Size))
	}
	if len(dims) > 0 {
		dims[0] = max(dims[0], 1)
	}
	return dims
}

func (t *tableSource) samples(r *Reader) (*Samples, error) {
	var needs []tableInput
	for _, p := range r.Inputs {
		needs = append(needs, tableInput{p.Name, p.Count()})
	}
	f, err := t.form(needs)
	if err != nil {
		return nil, err
	}
	rows := &tableRows{tableForm: f, in: t.in, dialect: t.dialect}
	for _, p := range r.Inputs {
		rows.encoders = append(rows.encoders, newCellEncoder(p, decimalMark(t.options.Decimal)))
	}
	scan := tableScan{tableRows: rows}
	if err := scan.run(); err != nil {
		return nil, err
	}
	s := &Samples{Count: rows.count, Read: rows.read, origin: rows.origin, idColumn: f.idHeading()}
	s.Notes = slices.Concat(t.notes, t.topNotes(f.tableTop), f.assignment.notes, scan.notes())
	return s, nil
}

// idHeading returns the heading of the ids in the results, or "" if the samples have none.
func (f *tableForm) idHeading() string {
	switch {
	case f.id < 0:
		return ""
	case f.header == nil:
		return "sample"
	}
	return cmp.Or(f.columns.names[f.id], "sample")
}
