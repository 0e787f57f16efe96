package plan

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// A table is a stored constant from which Gather selects rows, such as the embeddings of a vocabulary.
// It keeps its type in the plan. It is divided into ranges of rows with one step each, so it can
// extend over several stages.

// The general steps in c/weights.c.
const (
	opSelectRows generalOp = 6<<8 + iota
	opDequantizePanels
)

const (
	tableRangeBytes = 4 << 20
	// maxDecodedTable is the most elements of a table that is decoded because its indices are constant.
	maxDecodedTable = 1 << 24
)

// isTable reports whether Gather along the given axis can treat v as a table.
func (v *value) isTable(a int) bool {
	return v.stored != nil && axis(a, v.rank()) == 0 && v.isContiguous(inOrder(v.rank()))
}

// selectRows selects rows of a table. The first step creates the result, and each step fills in the rows
// of its range.
func (c *call) selectRows(table, indices *value, out result) *value {
	s := table.stored
	indices = c.markShared(c.generalOperand(indices))
	shape := shapeConstant(table.dims)
	out.bound = size(table.dims)
	rowBytes := size(table.dims[1:]) * s.width
	perRange := max(tableRangeBytes/rowBytes, 1)
	var y *value
	for first := 0; first < table.dims[0]; first += perRange {
		rows := min(perRange, table.dims[0]-first)
		if first == 0 {
			y = c.general(opSelectRows, out, []*value{shape, indices}, int(s.kind), first, rows)
		} else {
			c.generalAll(opSelectRows, nil, []*value{shape, indices, y}, int(s.kind), first, rows)
		}
		c.appendParameters(c.deferredAt(derive(nil, "rows", table, [][]int64{{int64(first)}}, func() *deferredBlock {
			return verbatimBlock(s.data[first*rowBytes:][:rows*rowBytes])
		})))
		c.addGeneralWork(indices.largestSize())
	}
	if s.scales != nil {
		y = c.apply("Sub", y, c.forRows(s.zeros, table, indices))
		y = c.apply("Mul", y, c.forRows(s.scales, table, indices))
	}
	if s.toFloat16 {
		y = c.converted(y, onnx.Float16)
	}
	return y
}

// forRows returns a table's scales or zero points in a shape that broadcasts to the selected rows.
func (c *call) forRows(numbers []float32, table, indices *value) *value {
	if len(numbers) == 1 {
		return scalar(numbers[0])
	}
	dims := slices.Repeat([]int{1}, table.rank())
	for a, n := range table.dims {
		if table.strides[a] == table.stored.stride {
			dims[a] = n
		}
	}
	if dims[0] == 1 {
		return floatConstant(numbers, dims[1:]...)
	}
	return c.gathered(floatConstant(numbers, dims...), indices, 0)
}
