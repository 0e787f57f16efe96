package dataset

import (
	"cmp"
	"encoding/csv"
	"io"
	"strconv"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/projections/tasktable"
)

// tableSink writes results as CSV, with commas or tabs.
type tableSink struct {
	out     *csv.Writer
	layout  layout
	samples *Samples
}

func newTableSink(w io.Writer, format string, l layout, s *Samples) (*tableSink, error) {
	out := csv.NewWriter(w)
	if format == "tsv" {
		out.Comma = '\t'
	}
	header := append([]string{cmp.Or(s.idColumn, "sample")}, l.columns()...)
	for i, name := range header {
		header[i] = tasktable.TextCell(name)
	}
	return &tableSink{out, l, s}, out.Write(header)
}

func (t *tableSink) write(i int, outputs []Tensor) error {
	name, err := t.samples.resultName(i)
	if err != nil {
		return err
	}
	rows, err := t.layout.rows(i, outputs)
	if err != nil {
		return err
	}
	for _, row := range rows {
		if err := t.out.Write(append([]string{tasktable.TextCell(name)}, row...)); err != nil {
			return err
		}
	}
	return nil
}

func (t *tableSink) finish() error {
	t.out.Flush()
	return t.out.Error()
}

func formatNumber(x float32) string { return strconv.FormatFloat(float64(x), 'g', -1, 32) }

// outputLayout is the layout that has every element of every output.
type outputLayout []plan.Port

func (l outputLayout) columns() (names []string) {
	for _, p := range l {
		for i := range p.Count() {
			switch keys := len(p.Keys); {
			case keys == p.Count():
				names = append(names, p.Name+"_"+p.Keys[i])
			case keys > 0:
				names = append(names, p.Name+"_"+strconv.Itoa(i/keys)+"_"+p.Keys[i%keys])
			case p.Count() > 1:
				names = append(names, p.Name+"_"+strconv.Itoa(i))
			default:
				names = append(names, p.Name)
			}
		}
	}
	return names
}

func (outputLayout) rows(_ int, outputs []Tensor) ([][]string, error) {
	var row []string
	for _, t := range outputs {
		for i := range t.Len() {
			cell := t.Text(i)
			if t.Port.Type == onnx.String {
				cell = tasktable.TextCell(cell)
			}
			row = append(row, cell)
		}
	}
	return [][]string{row}, nil
}

func (outputLayout) fields(_ int, outputs []Tensor) (map[string]any, error) {
	byName := map[string]any{}
	for i := range outputs {
		byName[outputs[i].Port.Name] = &outputs[i]
	}
	return map[string]any{"outputs": byName}, nil
}
