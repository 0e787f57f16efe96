package dataset

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/written"
	"github.com/shardy-network/orchestrator/projections/tasktable"
)

// maxNamesBytes limits the size of a file of names.
const maxNamesBytes = 64 << 20

// ReadNames returns the lines of a text file, without a byte order mark or line endings.
func ReadNames(file string) ([]string, error) {
	data, err := written.File(file, maxNamesBytes)
	if errors.Is(err, written.ErrTooLarge) || bytes.Count(data, []byte("\n")) > maxSampleValues {
		return nil, inputErrorf("%s is too large for a list of names: the limits are %d MiB and %d lines",
			file, maxNamesBytes>>20, maxSampleValues)
	}
	text := strings.ReplaceAll(strings.TrimPrefix(string(data), "\ufeff"), "\r\n", "\n")
	return strings.Split(strings.TrimSuffix(text, "\n"), "\n"), err
}

// hasScoreVector reports whether the output of a sample is a single vector, as that of a classifier
// is.
func hasScoreVector(ports []plan.Port) bool {
	if len(ports) != 1 {
		return false
	}
	p := ports[0]
	return !p.Variable && p.Type != onnx.String && p.Count() > 1 && slices.Max(p.Dims) == p.Count()
}

// classLayout is the layout that has the highest scores of a classifier and their classes.
type classLayout struct {
	top   int
	names []string // if nil, classes are numbered from 0
}

// newClassLayout returns the layout for --top and --classes, which is nil for --top 0.
func newClassLayout(ports []plan.Port, o ResultOptions) (_ layout, err error) {
	l := &classLayout{top: max(o.Top, 1), names: ports[0].Keys}
	if o.ClassesFile != "" {
		if l.names, err = ReadNames(o.ClassesFile); err != nil {
			return nil, err
		}
		if !hasScoreVector(ports) || len(l.names) != ports[0].Count() {
			return nil, inputErrorf("--classes: %s has %d names, but the network outputs %s", o.ClassesFile, len(l.names), formatPorts(ports))
		}
	}
	if !hasScoreVector(ports) {
		return nil, inputErrorf("--top requires a network that outputs one vector of scores, but this one outputs %s", formatPorts(ports))
	}
	if o.Top == 0 {
		return nil, nil
	}
	return l, nil
}

// best returns the classes with the highest scores. Ties are broken by class index, and NaN is last.
func (l *classLayout) best(scores *Tensor) []int {
	order := make([]int, scores.Len())
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(scores.Float(b), scores.Float(a)) })
	return order[:min(l.top, len(order))]
}

func (l *classLayout) name(class int) string {
	if l.names == nil {
		return strconv.Itoa(class)
	}
	return l.names[class]
}

func (*classLayout) columns() []string { return []string{"class", "score"} }

func (l *classLayout) rows(_ int, outputs []Tensor) (rows [][]string, _ error) {
	for _, c := range l.best(&outputs[0]) {
		rows = append(rows, []string{tasktable.TextCell(l.name(c)), outputs[0].Text(c)})
	}
	return rows, nil
}

func (l *classLayout) fields(_ int, outputs []Tensor) (map[string]any, error) {
	var classes []map[string]any
	for _, c := range l.best(&outputs[0]) {
		score := json.RawMessage(outputs[0].appendJSONElement(nil, c))
		classes = append(classes, map[string]any{"class": l.name(c), "score": score})
	}
	return map[string]any{"classes": classes}, nil
}
