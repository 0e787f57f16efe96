package plan

import (
	"maps"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// The general steps in c/rearrange.c. Most of them are needed only if a shape depends on the sample,
// because otherwise their operators are views or copies.
const (
	opReshape generalOp = 2<<8 + iota
	opFlatten
	opSqueeze
	opUnsqueeze
	opTranspose
	opSlice
	opSplit
	opConcat
	opExpand
	opTile
	opPad
	opGather
	opWhere
	opChoose
	opShape
	opSize
)

func addRearrangingForms() {
	// rearranged lowers an operator whose inputs after the first are lists of integers.
	rearranged := func(op generalOp, lists []string, parameters func(c *call) []int) generalForm {
		return generalForm{one(func(c *call) *value {
			in := []*value{c.arg(0)}
			for i, name := range lists {
				in = append(in, c.listInput(name, 1+i))
				if in[1+i] == nil && (op == opReshape || op == opUnsqueeze || op == opExpand || op == opTile || op == opSlice && i < 2) {
					fail("the %s is missing", name)
				}
			}
			out := result{kind: in[0].kind, variable: true}
			if op == opExpand || op == opTile {
				out.bound = max(in[0].largestSize(), defaultBound)
			}
			return c.general(op, out, in, parameters(c)...)
		}), (*call).computedParameter}
	}
	none := func(*call) []int { return nil }
	maps.Copy(generalForms, map[string]generalForm{
		"Reshape":   rearranged(opReshape, []string{"shape"}, func(c *call) []int { return []int{c.int("allowzero", 0)} }),
		"Flatten":   rearranged(opFlatten, nil, func(c *call) []int { return []int{c.int("axis", 1)} }),
		"Squeeze":   rearranged(opSqueeze, []string{"axes"}, none),
		"Unsqueeze": rearranged(opUnsqueeze, []string{"axes"}, none),
		"Transpose": rearranged(opTranspose, []string{"perm"}, none),
		"Slice":     rearranged(opSlice, []string{"starts", "ends", "axes", "steps"}, none),
		"Expand":    rearranged(opExpand, []string{"shape"}, none),
		"Tile":      rearranged(opTile, []string{"repeats"}, none),

		"Split":           {(*call).generalSplit, (*call).computedParameter},
		"Concat":          {one((*call).generalConcat), never},
		"Pad":             {one((*call).generalPad), func(c *call) bool { return c.computedParameter() || EncodingOf(c.arg(0).kind) != Float32 }},
		"Gather":          {one((*call).generalGather), (*call).computedParameter},
		"Where":           {one((*call).generalWhere), (*call).needsGeneralWhere},
		"ConstantOfShape": {one((*call).generalConstantOfShape), func(c *call) bool { return c.arg(0).isComputed() }},
		"Shape":           {one((*call).generalShape), never},
		"Size":            {one(func(c *call) *value { return c.general(opSize, result{kind: onnx.Int64}, c.in) }), never},
	})
	for _, name := range []string{"Identity", "Dropout", "Cast", "CastLike", "If", "Loop", "Scan"} {
		generalOnly(name, operators[name])
	}
}

// withFirstAxis returns v with a new first axis of size 1.
func (b *builder) withFirstAxis(v *value) *value {
	if v.isVariable() {
		return b.general(opUnsqueeze, like(v, v.kind), []*value{v, intConstant([]int64{0}, 1)})
	}
	return v.view(append([]int{1}, v.dims...), append([]int{0}, v.strides...), 0)
}

func (c *call) generalSplit() []*value {
	x := c.arg(0)
	results := slices.Repeat([]result{{kind: x.kind, variable: true}}, len(c.node.Outputs))
	return c.generalAll(opSplit, results, []*value{x, c.listInput("split", 1)}, c.int("axis", 0))
}

func (c *call) generalConcat() *value { return c.concatenateVariable(c.concatAxis(), c.allArgs()) }

func (b *builder) concatenateVariable(a int, all []*value) *value {
	requireSameType(all[0], all[1:]...)
	out := result{kind: all[0].kind, variable: true}
	for _, v := range all {
		out.bound += v.largestSize()
	}
	return b.general(opConcat, out, all, a)
}

func (c *call) generalPad() *value {
	x, pads, fill, axes := c.arg(0), c.listInput("pads", 1), c.optional(2), c.optional(3)
	if c.node.Attributes["value"] != nil {
		fill = typedScalar(float64(c.float("value", 0)), x.kind)
	}
	requireSameType(x, fill)
	mode := slices.Index([]string{"constant", "edge", "reflect", "wrap"}, c.text("mode", "constant"))
	switch {
	case mode < 0:
		fail("mode %q is not supported", c.text("mode", ""))
	case pads == nil:
		fail("the pads are missing")
	case x.kind == onnx.String:
		fail("type %s is not supported for this operator", x.kind)
	}
	out := result{kind: x.kind, variable: true}
	if !x.isVariable() && pads.constant() && !axes.isComputed() {
		before, after := c.padAmounts(x)
		out = result{kind: x.kind, dims: slices.Clone(x.dims)}
		for a := range out.dims {
			out.dims[a] += before[a] + after[a]
		}
	}
	return c.general(opPad, out, []*value{x, pads, fill, axes}, mode)
}

func (c *call) generalGather() *value { return c.gathered(c.arg(0), c.arg(1), c.int("axis", 0)) }

// gathered selects elements of x along an axis. The step checks that the indices are in range.
func (c *call) gathered(x, indices *value, a int) *value {
	if !indices.kind.Whole() || indices.kind == onnx.String {
		fail("the indices have the type %s, but must be integers", indices.kind)
	}
	out := shapedBy(x.kind, func() []int {
		a := axis(a, x.rank())
		return slices.Concat(x.dims[:a], indices.dims, x.dims[a+1:])
	}, x, indices)
	if x.isTable(a) {
		return c.selectRows(x, indices, out)
	}
	return c.general(opGather, out, []*value{x, indices}, a)
}

func (c *call) needsGeneralWhere() bool {
	kind := c.arg(1).kind
	return kind == onnx.Float64 || EncodingOf(kind) != Float32 && slices.ContainsFunc(c.in, (*value).isComputed)
}

func (c *call) generalWhere() *value {
	which, x, y := c.arg(0), c.arg(1), c.arg(2)
	requireSameType(x, y)
	return c.general(opWhere, shapedBy(x.kind, func() []int { return broadcast(broadcast(which.dims, x.dims), y.dims) }, c.in...), c.in)
}

func (c *call) generalConstantOfShape() *value {
	v := c.fillValue()
	return c.general(opExpand, result{kind: v.kind, variable: true, bound: defaultBound}, []*value{v, c.arg(0)})
}

func (c *call) generalShape() *value {
	return c.general(opShape, result{kind: onnx.Int64, variable: true, bound: maxRank}, c.in, c.int("start", 0), c.int("end", math.MaxInt32))
}
