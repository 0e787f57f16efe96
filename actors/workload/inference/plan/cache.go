package plan

import (
	"encoding/binary"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// A weightCache keeps the decoded and rearranged weights of a network from one variant to the next.
// Computing them takes most of the time of planning. A nil cache keeps nothing.
type weightCache struct {
	decoded map[string]value // by name
	arrays  map[any]bool     // the first elements of the values in decoded
	derived map[derivation]any
	stored  map[*onnx.Tensor]*storedArray
}

// A derivation identifies the result of a function of a view of a weight.
type derivation struct {
	array                      any
	function, view, parameters string
}

func newWeightCache() *weightCache {
	return &weightCache{
		decoded: map[string]value{},
		arrays:  map[any]bool{},
		derived: map[derivation]any{},
		stored:  map[*onnx.Tensor]*storedArray{},
	}
}

// firstElement identifies the array of which a constant is a view. It returns nil if there is none.
func firstElement(v *value) any {
	switch {
	case v != nil && len(v.floats) > 0:
		return &v.floats[0]
	case v != nil && len(v.ints) > 0:
		return &v.ints[0]
	}
	return nil
}

// cachedConstants is like constants, but uses and fills the builder's cache. Strings are not
// cached, because their numbers belong to the builder.
func (b *builder) cachedConstants(g *onnx.Graph) {
	c := b.cache
	if c == nil {
		b.constants(g)
		return
	}
	rest := onnx.Graph{Weights: map[string]*onnx.Tensor{}}
	for name, t := range g.Weights {
		if v, ok := c.decoded[name]; ok {
			b.values[name] = &v
		} else {
			rest.Weights[name] = t
		}
	}
	b.constants(&rest)
	for name, t := range rest.Weights {
		if v := b.values[name]; t.Type != onnx.String && firstElement(v) != nil {
			c.decoded[name], c.arrays[firstElement(v)] = *v, true
		}
	}
}

// derive returns the result of the named function, which may depend only on v and on the parameters.
// It calls compute unless v is a view of a weight for which an earlier variant has done so. Other
// constants are new in each variant, and would only fill the cache. A stored constant keeps its own
// results, and needs no cache.
func derive[T any, P int64 | float64](c *weightCache, function string, v *value, parameters [][]P, compute func() T) T {
	var results map[derivation]any
	switch {
	case v != nil && v.stored != nil:
		results = v.stored.derived
	case c != nil && c.arrays[firstElement(v)]:
		results = c.derived
	default:
		return compute()
	}
	var encoded []byte
	for _, p := range parameters {
		encoded, _ = binary.Append(binary.AppendUvarint(encoded, uint64(len(p))), binary.LittleEndian, p) // P has a fixed size
	}
	key := derivation{firstElement(v), function, fmt.Sprint(v.kind, v.offset, v.dims, v.strides), string(encoded)}
	result, ok := results[key].(T)
	if !ok {
		result = compute()
		results[key] = result
	}
	return result
}

// packedWeights is the result of packing the weights of a product.
type packedWeights struct{ weights, biases []float32 }

func newPacked(weights, biases []float32) packedWeights { return packedWeights{weights, biases} }
