package boxes

import "errors"

// A Tensor is an output of the network for one image.
type Tensor struct {
	Dims   []int
	Values []float32 // in row-major order
}

// A matrix is a view of a tensor with one row per candidate.
type matrix struct {
	values              []float32
	rows, columns       int
	rowStep, columnStep int
	offset              int
}

func (m matrix) at(row, column int) float32 {
	return m.values[m.offset+row*m.rowStep+column*m.columnStep]
}

// slice returns n columns, starting at first.
func (m matrix) slice(first, n int) matrix {
	m.offset, m.columns = m.offset+first*m.columnStep, n
	return m
}

func (m matrix) transposed() matrix {
	m.rows, m.columns, m.rowStep, m.columnStep = m.columns, m.rows, m.columnStep, m.rowStep
	return m
}

// matrix returns a view whose columns are the last axis.
func (t Tensor) matrix() matrix {
	columns := 1
	if len(t.Dims) > 0 {
		columns = max(t.Dims[len(t.Dims)-1], 1)
	}
	return matrix{values: t.Values, rows: len(t.Values) / columns, columns: columns, rowStep: columns, columnStep: 1}
}

// list returns a view with one column.
func (t Tensor) list() matrix { return Tensor{Values: t.Values}.matrix() }

// candidates is the form that the outputs of all formats share. A matrix that a format lacks has no columns.
type candidates struct {
	count      int
	boxes      matrix // four coordinates
	scores     matrix // one per class, or only one if there are classes
	classes    matrix
	objectness matrix // a factor of all scores
}

var errShape = errors.New("the shapes of the outputs do not match")

func (d *Decoder) candidatesOf(outputs []Tensor) (c candidates, err error) {
	f, m := d.format, outputs[d.roles.boxes].matrix()
	if len(m.values) == 0 {
		return c, nil
	}
	if f == yolov8 {
		m = m.transposed()
	}
	c.count, c.boxes = m.rows, m.slice(0, 4)
	width, scores := 4, d.scoresPerCandidate()
	switch f.arrangement {
	case head:
		if width, c.scores = f.first+scores, m.slice(f.first, scores); d.reduced {
			width, c.scores, c.classes = f.first+2, m.slice(f.first, 1), m.slice(f.first+1, 1)
		}
		c.objectness = m.slice(4, f.first-4)
	case table:
		width, c.boxes, c.scores, c.classes = f.width, m.slice(f.first, 4), m.slice(f.score, 1), m.slice(f.class, 1)
	case pair:
		if c.scores = outputs[d.roles.scores].matrix(); c.scores.columns != scores {
			return c, errShape
		}
	case lists:
		c.scores, c.classes = outputs[d.roles.scores].list(), outputs[d.roles.classes].list()
	}
	if m.columns != width || c.scores.rows != m.rows || c.classes.columns > 0 && c.classes.rows != m.rows {
		return c, errShape
	}
	if d.roles.count != none { // The rest is padding.
		count := outputs[d.roles.count].Values
		if len(count) != 1 || !(count[0] >= 0 && count[0] <= float32(c.count)) {
			return c, errShape
		}
		c.count = min(c.count, int(count[0]))
	}
	return c, nil
}
