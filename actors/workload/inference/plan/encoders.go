package plan

import (
	"maps"
	"math"
	mathbits "math/bits"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// realKey returns an integer that is equal for equal numbers and for all NaNs; see find_key in
// c/ml.c.
func realKey(x float64) int64 {
	switch {
	case x == 0:
		return 0
	case math.IsNaN(x):
		return -1
	}
	return int64(math.Float64bits(x))
}

// duplicateRule selects the entry that counts if a key occurs more than once.
type duplicateRule bool

const firstEntry, lastEntry duplicateRule = false, true

// sortedKeys returns the distinct keys as a sorted constant for searching the elements of x, and the
// original position of each.
func (c *call) sortedKeys(x, keys *value, rule duplicateRule) (sorted *value, positions []int64) {
	if (x.kind == onnx.String) != (keys.kind == onnx.String) || x.kind.Whole() != keys.kind.Whole() {
		fail("the input has the type %s, but the keys have the type %s", x.kind, keys.kind)
	}
	all, position := keys.allInts(), map[int64]int64{}
	if !keys.kind.Whole() {
		for i, key := range keys.allDoubles() {
			all[i] = realKey(key)
		}
	}
	for i, key := range all {
		if _, seen := position[key]; !seen || rule == lastEntry {
			position[key] = int64(i)
		}
	}
	if !keys.kind.Whole() && c.mlOpset < 4 { // onnxruntime matches NaN only from version 4.
		delete(position, realKey(math.NaN()))
	}
	all = slices.Sorted(maps.Keys(position))
	for _, key := range all {
		positions = append(positions, position[key])
	}
	return intConstant(all, len(all)), positions
}

func searchWork(x, keys *value) int {
	return x.largestSize() * (2 + mathbits.Len(uint(keys.dims[0]))/2)
}

// lookUp replaces each element of x with the value of the equal key, or with the node's default.
func (c *call) lookUp(x, keys, values *value, rule duplicateRule) *value {
	if keys.dims[0] != values.dims[0] {
		fail("there are %d keys for %d values", keys.dims[0], values.dims[0])
	}
	keys, positions := c.sortedKeys(x, keys, rule)
	fallback, table := c.defaultValue(values.kind), (*value)(nil)
	if values.kind.Whole() {
		table = intConstant(append(elementsAt(values.allInts(), positions), fallback.allInts()...), len(positions)+1).as(values.kind)
	} else {
		table = convertConstant(doubleConstant(append(elementsAt(values.allDoubles(), positions), fallback.allDoubles()...), len(positions)+1), values.kind)
	}
	out := c.general(opLookUp, like(x, values.kind), []*value{x, keys, table})
	c.addGeneralWork(searchWork(x, keys))
	return out
}

func elementsAt[T any](all []T, positions []int64) []T {
	picked := make([]T, len(positions))
	for i, at := range positions {
		picked[i] = all[at]
	}
	return picked
}

// defaultValue returns the result for an element that is not among the keys.
func (c *call) defaultValue(kind onnx.Type) *value {
	if v := c.list("default_tensor"); v != nil {
		if v.kind != kind || v.dims[0] != 1 {
			fail("attribute default_tensor must be a single value of type %s", kind)
		}
		return v
	}
	switch {
	case kind == onnx.String:
		return c.strings.constant([]string{c.text("default_string", "_Unused")})
	case kind.Whole():
		return convertConstant(c.int64Constant("default_int64", -1), kind)
	}
	return scalar(c.float("default_float", float32(math.Copysign(0, -1))))
}

// mapCategories translates strings to integers or the reverse, depending on the input's type.
func (c *call) mapCategories(strings, integers *value) *value {
	if x := c.arg(0); x.kind != onnx.String {
		return c.lookUp(x, integers, strings, lastEntry)
	}
	return c.lookUp(c.arg(0), strings, integers, lastEntry)
}

func (c *call) categoryMapper() *value {
	return c.mapCategories(c.requiredList("cats_strings"), c.requiredList("cats_int64s"))
}

func (c *call) labelEncoder() *value {
	if classes := c.list("classes_strings"); classes != nil { // version 1
		return c.mapCategories(classes, positions(classes.dims[0], onnx.Int64))
	}
	keys := c.requiredList("keys_strings", "keys_int64s", "keys_floats", "keys_tensor")
	return c.lookUp(c.arg(0), keys, c.requiredList("values_strings", "values_int64s", "values_floats", "values_tensor"), firstEntry)
}

func (c *call) oneHotEncoder() *value {
	x, categories := c.arg(0), c.requiredList("cats_int64s", "cats_strings")
	if !x.kind.Whole() {
		x = c.converted(x, onnx.Int64)
	}
	n := categories.dims[0]
	keys, columns := c.sortedKeys(x, categories, lastEntry)
	r := shapedBy(onnx.Float32, func() []int { return append(slices.Clone(x.dims), n) }, x)
	r.bound = x.largestSize() * n
	out := c.general(opEncodeOneHot, r, []*value{x, keys, intConstant(columns, len(columns))}, n, c.flag("zeros", 1))
	c.addGeneralWork(searchWork(x, keys))
	return out
}
