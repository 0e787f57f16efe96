package textmodel

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// tables has the sizes of a network's embedding tables. A size is 0 if the table was not found. A text that exceeds
// such a table fails on the lookup.
type tables struct {
	vocabulary int // the number of distinct tokens
	positions  int // the number of tokens in a text
}

// A tableSearch follows the token IDs and the positions through a graph to the tables that they index. Exporters and
// optimisers rename the tables, so a name counts only if that finds no table of positions.
type tableSearch struct {
	tables
	named     int                     // the rows of a table that has a usual name for positions
	constants map[string]*onnx.Tensor // including converted ones
	isIDs     map[string]bool
	first     map[string]int // for each value that numbers the tokens, the number of the first
}

func findTables(g *onnx.Graph) tables {
	s := tableSearch{
		constants: map[string]*onnx.Tensor{},
		isIDs:     map[string]bool{"input_ids": true},
		first:     map[string]int{"position_ids": 0},
	}
	maps.Copy(s.constants, g.Weights)
	for _, n := range g.Nodes {
		if len(n.Outputs) > 0 && n.Outputs[0] != "" {
			s.visit(n)
		}
	}
	if s.named%256 == robertaOffset {
		s.named -= robertaOffset
	}
	s.positions = cmp.Or(s.positions, s.named)
	return s.tables
}

func (s *tableSearch) visit(n *onnx.Node) {
	var in [9]string // omitted inputs are empty
	copy(in[:], n.Inputs)
	out := n.Outputs[0]
	if strings.Contains(in[0], "position_embedding") || strings.Contains(in[0], "wpe.weight") {
		s.named = max(s.named, s.rows(in[0]))
	}
	switch n.Op {
	case "Constant":
		if value := n.Attributes["value"]; value != nil {
			s.constants[out] = value.Tensor
		}
	case "Cast", "Identity", "QuantizeLinear", "DequantizeLinear":
		s.constants[out] = s.constants[in[0]]
		fallthrough
	case "Reshape", "Squeeze", "Unsqueeze", "Expand", "Tile":
		s.isIDs[out] = s.isIDs[in[0]]
		s.shift(out, in[0], 0)
	case "Range":
		if s.constants[in[1]] == nil {
			s.first[out] = s.scalar(in[0])
		}
	case "CumSum": // RoBERTa and MPNet count the tokens, and add the ID of their padding token.
		s.first[out] = 1
	case "Slice": // BERT takes the start of a stored list of positions.
		s.shift(out, in[0], 0)
		list := s.integers(in[0])
		if len(list) > 1 && list[len(list)-1]-list[0] == int64(len(list)-1) && s.constants[in[2]] == nil {
			s.first[out] = int(list[0])
		}
	case "Add", "Sub", "Mul":
		s.visitArithmetic(n.Op, out, in[0], in[1])
	case "Gather", "GatherBlockQuantized":
		if axis := n.Attributes["axis"]; axis == nil || axis.Int == 0 {
			s.lookUp(in[0], in[1])
		}
	case "EmbedLayerNormalization", "QEmbedLayerNormalization":
		s.lookUp(in[2], in[0])
		s.limitPositions(s.rows(in[3]) - s.first[in[8]])
	}
}

func (s *tableSearch) visitArithmetic(op, out, a, b string) {
	_, aCounts := s.first[a]
	_, bCounts := s.first[b]
	switch {
	case aCounts == bCounts: // A difference of two positions is a distance, which networks clip to their table.
	case bCounts && op != "Sub":
		s.visitArithmetic(op, out, b, a)
	case op == "Add":
		s.shift(out, a, s.scalar(b))
	case op == "Sub":
		s.shift(out, a, -s.scalar(b))
	case s.constants[b] == nil: // a product with the mask
		s.shift(out, a, 0)
	}
}

// shift records that out numbers the tokens if in does.
func (s *tableSearch) shift(out, in string, by int) {
	if first, ok := s.first[in]; ok {
		s.first[out] = first + by
	}
}

func (s *tableSearch) lookUp(table, indices string) {
	rows := s.rows(table)
	if s.isIDs[indices] {
		s.vocabulary = cmp.Or(s.vocabulary, rows)
	}
	if first, ok := s.first[indices]; ok && rows > 0 {
		s.limitPositions(rows - first)
	}
}

func (s *tableSearch) limitPositions(count int) {
	if count > 0 {
		s.positions = min(cmp.Or(s.positions, count), count)
	}
}

// rows returns the number of rows of a constant matrix, or 0.
func (s *tableSearch) rows(name string) int {
	if t := s.constants[name]; t != nil && len(t.Dims) == 2 {
		return int(t.Dims[0])
	}
	return 0
}

// integers returns the elements of a constant that may hold positions, or nil.
func (s *tableSearch) integers(name string) []int64 {
	t := s.constants[name]
	if t == nil || t.Count() > 2*maxLength || !slices.Contains([]onnx.Type{onnx.Int32, onnx.Int64}, t.Type) {
		return nil
	}
	list, _ := t.Ints() // Planning reports a damaged tensor.
	return list
}

// scalar returns the value of a constant integer, or 0.
func (s *tableSearch) scalar(name string) int {
	if list := s.integers(name); len(list) == 1 {
		return int(list[0])
	}
	return 0
}
