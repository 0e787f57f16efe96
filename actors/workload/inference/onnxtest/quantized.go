package onnxtest

import (
	"fmt"
	"math"
	"strings"
)

const (
	uint8s = 2 // ONNX type numbers
	int8s  = 3
	int32s = 6
)

func intTensor(kind int64, dims []int, v ...int64) Tensor {
	return Tensor{Dims: dims, Ints: v, Type: kind}
}

func joinNames(x ...string) string { return strings.Join(x, " ") }

// Dice is a source of random numbers, such as a *rand.Rand from math/rand/v2.
type Dice interface {
	IntN(n int) int
	Int64N(n int64) int64
	Float64() float64
}

// generator builds small random quantised networks.
type generator struct {
	Dice
	Graph
	next int
}

// layer is a quantised value in a generated network.
type layer struct {
	name        string
	scale, zero string
	kind        int64
	n, c, h, w  int
}

func (d *generator) name() string {
	d.next++
	return fmt.Sprint("n", d.next)
}

func (d *generator) weight(t Tensor) string {
	name := d.name()
	d.Weights[name] = t
	return name
}

func (d *generator) pick(n ...int) int { return n[d.IntN(len(n))] }

// randomQuantization gives x a random type, scale and zero point.
func (d *generator) randomQuantization(x *layer, size float64) {
	x.kind = int64(d.pick(uint8s, int8s))
	zero := d.Int64N(256)
	if x.kind == int8s {
		zero -= 128
	}
	x.scale = d.weight(Floats(nil, float32(size*(0.5+d.Float64()))))
	x.zero = d.weight(intTensor(x.kind, nil, zero))
}

func (d *generator) node(op, in string, attributes map[string]any, out string) {
	d.Nodes = append(d.Nodes, Node{Op: op, In: in, Out: out, Attributes: attributes})
}

// addConvolution adds a convolution of x with random parameters.
func (d *generator) addConvolution(x layer) layer {
	y := layer{name: d.name(), n: x.n}
	groups := 1
	switch d.IntN(3) {
	case 0:
		groups = x.c
	case 1:
		for _, g := range []int{2, 3, 4} {
			if x.c%g == 0 {
				groups = g
			}
		}
	}
	y.c = groups * d.pick(1, 2, 4, 5, 8)
	if groups == x.c {
		y.c = x.c * d.pick(1, 1, 1, 2)
	}
	k, stride, pad := min(d.pick(1, 1, 3, 3, 2), x.h, x.w), d.pick(1, 1, 2), 0
	if k > 1 {
		pad = d.IntN(2)
	}
	y.h, y.w = (x.h+2*pad-k)/stride+1, (x.w+2*pad-k)/stride+1
	kind := int64(d.pick(uint8s, int8s, int8s))
	w, bias, by := make([]int64, y.c*x.c/groups*k*k), make([]int64, y.c), make([]float32, y.c)
	for i := range w {
		if w[i] = d.Int64N(256); kind == int8s {
			w[i] -= 128
		}
	}
	for i := range bias {
		bias[i], by[i] = d.Int64N(20_000)-10_000, float32(0.001*(0.5+d.Float64()))
	}
	shift := int64(0)
	if kind == uint8s {
		shift = 128
	}
	if d.IntN(4) == 0 {
		shift = d.Int64N(128)
	}
	d.randomQuantization(&y, 0.01*math.Sqrt(float64(x.c/groups*k*k)))
	d.node("QLinearConv", joinNames(x.name, x.scale, x.zero, d.weight(intTensor(kind, []int{y.c, x.c / groups, k, k}, w...)), d.weight(Floats([]int{y.c}, by...)),
		d.weight(intTensor(kind, nil, shift)), y.scale, y.zero, d.weight(intTensor(int32s, []int{y.c}, bias...))),
		map[string]any{"group": groups, "pads": []int{pad, pad, pad, pad}, "strides": []int{stride, stride}}, y.name)
	return y
}

func (d *generator) addLayer(x layer) layer {
	y := x
	y.name = d.name()
	switch d.IntN(9) {
	case 0:
		k := min(d.pick(2, 3), x.h, x.w)
		y.h, y.w = (x.h-k)/2+1, (x.w-k)/2+1
		d.node("MaxPool", x.name, map[string]any{"kernel_shape": []int{k, k}, "strides": []int{2, 2}}, y.name)
	case 1:
		d.randomQuantization(&y, 0.02)
		k := min(2, x.h, x.w)
		y.h, y.w = x.h-k+1, x.w-k+1
		d.node("com.microsoft:QLinearAveragePool", joinNames(x.name, x.scale, x.zero, y.scale, y.zero), map[string]any{"kernel_shape": []int{k, k}}, y.name)
	case 2:
		d.randomQuantization(&y, 0.02)
		z := d.addConvolution(x)
		if z.c != x.c || z.h != x.h || z.w != x.w {
			return z
		}
		d.node("com.microsoft:"+[]string{"QLinearAdd", "QLinearMul"}[d.IntN(2)], joinNames(x.name, x.scale, x.zero, z.name, z.scale, z.zero, y.scale, y.zero), nil, y.name)
	case 3:
		a, b := d.addConvolution(x), x
		if a.h != b.h || a.w != b.w {
			return a
		}
		y.c = a.c + b.c
		d.randomQuantization(&y, 0.02)
		d.node("com.microsoft:QLinearConcat", joinNames(y.scale, y.zero, a.name, a.scale, a.zero, b.name, b.scale, b.zero), map[string]any{"axis": 1}, y.name)
	case 4:
		d.node("Transpose", x.name, map[string]any{"perm": []int{0, 1, 3, 2}}, y.name)
		y.h, y.w = x.w, x.h
	default:
		return d.addConvolution(x)
	}
	return y
}

// Quantized returns a small random network with float32 input and output that computes with 8-bit
// integers in between. The input image has at most size channels, rows and columns.
func Quantized(rng Dice, size int) Graph {
	d := &generator{Dice: rng, Graph: Graph{Weights: map[string]Tensor{}}}
	x := layer{name: "q", n: 1, c: 1 + d.IntN(size), h: 1 + d.IntN(size), w: 1 + d.IntN(size)}
	d.Inputs, d.Outputs = []Port{In("x", 1, x.c, x.h, x.w)}, []Port{In("y")}
	d.randomQuantization(&x, 0.02)
	d.node("QuantizeLinear", joinNames("x", x.scale, x.zero), nil, "q")
	for range 1 + d.IntN(5) {
		x = d.addLayer(x)
	}
	if d.IntN(2) == 0 {
		y := x
		y.name = d.name()
		d.randomQuantization(&y, 0.01)
		d.node("com.microsoft:QLinearGlobalAveragePool", joinNames(x.name, x.scale, x.zero, y.scale, y.zero), nil, y.name)
		y.h, y.w = 1, 1
		x = y
	}
	if in := x.c * x.h * x.w; in < 1<<15 && d.IntN(2) == 0 {
		d.node("Flatten", x.name, nil, "flat")
		out := 1 + d.IntN(11)
		w := make([]int64, in*out)
		for i := range w {
			w[i] = d.Int64N(256) - 128
		}
		weights, none := d.weight(intTensor(int8s, []int{in, out}, w...)), d.weight(intTensor(int8s, nil, 0))
		if d.IntN(2) == 0 { // output the int32 sums without requantising them
			d.node("MatMulInteger", joinNames("flat", weights, x.zero, none), nil, "sums")
			d.node("Cast", "sums", map[string]any{"to": 1}, "y")
			return d.Graph
		}
		y := layer{name: "last"}
		d.randomQuantization(&y, 0.1)
		d.node("QLinearMatMul", joinNames("flat", x.scale, x.zero, weights, d.weight(Floats(nil, 0.003)), none, y.scale, y.zero), nil, y.name)
		x = y
	}
	d.node("DequantizeLinear", joinNames(x.name, x.scale, x.zero), nil, "y")
	return d.Graph
}
