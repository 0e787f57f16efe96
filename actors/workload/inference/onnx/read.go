package onnx

import (
	"math"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// Read parses an ONNX file. The model refers to b, so the caller must not modify b afterwards.
// Errors are of type *Error.
func Read(b []byte) (m *Model, err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case *Error:
			m, err = nil, p
		default:
			panic(p)
		}
	}()
	if len(b) > MaxBytes {
		fail("the file is larger than 2 GiB, the maximum size of an ONNX file")
	}
	if format := detectOtherFormat(b); format != "" {
		fail("this is %s, not an ONNX file", format)
	}
	r := &reader{}
	m = &Model{Metadata: map[string]string{}, Opsets: map[string]int64{}}
	functions := map[functionID]*function{}
	r.fields(b, "the file", func(n protowire.Number, v uint64, s []byte) {
		switch n {
		case 2:
			m.Producer = r.text(s)
		case 7:
			if m.Graph != nil {
				fail("the file contains more than one network")
			}
			m.Graph = r.graph(s, 0)
		case 8:
			r.opset(m.Opsets, s)
		case 14:
			key, value := r.pair(s)
			m.Metadata[key] = value
		case 20:
			fail("the file contains training information, which is not supported: export the network for inference")
		case 25:
			id, f := r.function(s)
			if functions[id] != nil {
				fail("the function %q is defined twice", id.name)
			}
			functions[id] = f
		}
	})
	if m.Graph == nil || len(m.Graph.Outputs) == 0 {
		fail("the file contains no network: it is damaged or is not an ONNX file")
	}
	if len(functions) > 0 {
		inlineFunctions(m, functions)
	}
	m.Opset = m.Opsets[""]
	for g := range m.Graph.Graphs() {
		g.sortNodes()
		for _, n := range g.Nodes {
			n.resolveAttributes()
		}
	}
	return m, nil
}

// resolveAttributes checks that inlining has left no reference to a function's attribute, and turns
// the strings of a Constant node into a tensor.
func (n *Node) resolveAttributes() {
	for _, a := range n.Attributes {
		if a.reference != "" {
			fail("%s refers to an attribute of a function, but is not in a function", n.Describe())
		}
	}
	if n.Operator() != "Constant" || len(n.Attributes) != 1 {
		return
	}
	t := &Tensor{Type: String}
	if a := n.Attributes["value_string"]; a != nil {
		t.Dims, t.strings = []int64{}, []string{a.Text}
	} else if a := n.Attributes["value_strings"]; a != nil {
		t.Dims, t.strings = []int64{int64(len(a.Texts))}, a.Texts
	} else {
		return
	}
	t.count = int64(len(t.strings))
	n.Attributes = map[string]*Attribute{"value": {Kind: Weight, Tensor: t}}
}

// detectOtherFormat describes b if it is a kind of file that users often mistake for an ONNX file.
// Otherwise it returns "".
func detectOtherFormat(b []byte) string {
	starts := func(s string) bool { return len(b) >= len(s) && string(b[:len(s)]) == s }
	switch {
	case len(b) == 0:
		return "an empty file"
	case starts("version https://git-lfs"):
		return "a Git LFS pointer (run git lfs pull to fetch the file)"
	case starts("PK\x03\x04"):
		return "a ZIP archive, perhaps a PyTorch model"
	case starts("\x89HDF"):
		return "an HDF5 file, perhaps a Keras model"
	case starts("\x1f\x8b"):
		return "a gzip file"
	case starts("<"), starts("{"):
		return "text"
	case len(b) > 8 && string(b[4:8]) == "TFL3":
		return "a TensorFlow Lite file"
	}
	return ""
}

// reader counts the nodes and other items that it has parsed. Their number must be limited, because
// a small protobuf message takes much more memory once it is decoded.
type reader struct{ nodes, items, elements int }

func (r *reader) countNode() {
	if r.nodes++; r.nodes > maxNodes {
		fail("the network has more than %d nodes", maxNodes)
	}
}

func (r *reader) countElement() {
	if r.elements++; r.elements > maxElements {
		fail("the lists in the file have more than %d integers and strings", maxElements)
	}
}

func checkDepth(depth int) {
	if depth > maxDepth {
		fail("subgraphs are nested more than %d deep", maxDepth)
	}
}

func (r *reader) countItem() {
	if r.items++; r.items > maxItems {
		fail("the file has more than %d names, attributes and weights", maxItems)
	}
}

// fields calls f for every field of a protobuf message, with the value v of a numeric field or the
// bytes s of a length-delimited one. The name argument describes the message in errors.
func (r *reader) fields(b []byte, name string, f func(n protowire.Number, v uint64, s []byte)) {
	for len(b) > 0 {
		n, t, size := protowire.ConsumeTag(b)
		if size < 0 {
			fail("%s is damaged or truncated, or this is not an ONNX file", name)
		}
		b = b[size:]
		var v uint64
		var s []byte
		switch t {
		case protowire.VarintType:
			v, size = protowire.ConsumeVarint(b)
		case protowire.Fixed32Type:
			var w uint32
			w, size = protowire.ConsumeFixed32(b)
			v = uint64(w)
		case protowire.Fixed64Type:
			v, size = protowire.ConsumeFixed64(b)
		case protowire.BytesType:
			if s, size = protowire.ConsumeBytes(b); size >= 0 && s == nil {
				s = []byte{}
			}
		default:
			size = -1
		}
		if size < 0 {
			fail("%s is damaged or truncated, or this is not an ONNX file", name)
		}
		b = b[size:]
		f(n, v, s)
	}
}

func (r *reader) text(s []byte) string {
	if !utf8.Valid(s) {
		fail("a name in the file is not valid UTF-8: the file is damaged or is not an ONNX file")
	}
	if len(s) > 1<<20 {
		fail("a string in the file is longer than 1 MiB")
	}
	return string(s)
}

func (r *reader) pair(s []byte) (key, value string) {
	r.countItem()
	r.fields(s, "the file's metadata", func(n protowire.Number, _ uint64, s []byte) {
		switch n {
		case 1:
			key = r.text(s)
		case 2:
			value = r.text(s)
		}
	})
	return key, value
}

func (r *reader) opset(versions map[string]int64, s []byte) {
	r.countItem()
	domain, version := "", int64(0)
	r.fields(s, "the list of operator sets", func(n protowire.Number, v uint64, s []byte) {
		switch n {
		case 1:
			domain = r.domain(s)
		case 2:
			version = int64(v)
		}
	})
	versions[domain] = version
}

// domain returns the name of a domain, or "" for either spelling of the standard one.
func (r *reader) domain(s []byte) string {
	if string(s) == "ai.onnx" {
		return ""
	}
	return r.text(s)
}

func (r *reader) graph(s []byte, depth int) *Graph {
	checkDepth(depth)
	g := &Graph{Weights: map[string]*Tensor{}}
	r.fields(s, "the network", func(n protowire.Number, _ uint64, s []byte) {
		switch n {
		case 1:
			g.Nodes = append(g.Nodes, r.node(s, depth))
		case 2:
			g.Name = r.text(s)
		case 5:
			name, t := r.tensor(s)
			if name == "" || g.Weights[name] != nil {
				fail("weight name %q is empty or used twice", name)
			}
			g.Weights[name] = t
		case 11:
			g.Inputs = append(g.Inputs, r.value(s))
		case 12:
			g.Outputs = append(g.Outputs, r.value(s))
		case 15:
			fail("the network has sparse weights, which are not supported: export it with dense ones")
		}
	})
	return g
}

func (r *reader) node(s []byte, depth int) *Node {
	r.countNode()
	node := &Node{Attributes: map[string]*Attribute{}}
	r.fields(s, "a node", func(n protowire.Number, _ uint64, s []byte) {
		switch n {
		case 1:
			r.countItem()
			node.Inputs = append(node.Inputs, r.text(s))
		case 2:
			r.countItem()
			node.Outputs = append(node.Outputs, r.text(s))
		case 3:
			node.Name = r.text(s)
		case 4:
			node.Op = r.text(s)
		case 5:
			name, a := r.attribute(s, depth)
			if node.Attributes[name] != nil {
				fail("%s has a duplicate attribute %s", node.Describe(), name)
			}
			node.Attributes[name] = a
		case 7:
			node.Domain = r.domain(s)
		case 8:
			node.overload = r.text(s)
		}
	})
	return node
}

func (r *reader) attribute(s []byte, depth int) (name string, a *Attribute) {
	r.countItem()
	a = &Attribute{}
	r.fields(s, "an attribute", func(n protowire.Number, v uint64, s []byte) {
		seen := Kind(0)
		switch n {
		case 1:
			name = r.text(s)
		case 2:
			a.Float, seen = math.Float32frombits(uint32(v)), Float
		case 3:
			a.Int, seen = int64(v), Int
		case 4:
			a.Text, seen = r.text(s), Text
		case 5:
			_, a.Tensor = r.tensor(s)
			seen = Weight
		case 6:
			a.Graph, seen = r.graph(s, depth+1), Body
		case 7:
			a.Floats, seen = appendFloats(a.Floats, v, s), Floats
		case 8:
			a.Ints, seen = r.appendInts(a.Ints, v, s), Ints
		case 9:
			r.countElement()
			a.Texts, seen = append(a.Texts, r.text(s)), Texts
		case 20:
			a.Kind = Kind(v)
		case 21:
			a.reference = r.text(s)
		}
		if a.Kind == 0 { // old files omit the attribute's type
			a.Kind = seen
		}
	})
	return name, a
}

// appendFloats appends a single float or a packed list of floats.
func appendFloats(to []float32, v uint64, s []byte) []float32 {
	if s == nil {
		return append(to, math.Float32frombits(uint32(v)))
	}
	for ; len(s) >= 4; s = s[4:] {
		w, _ := protowire.ConsumeFixed32(s)
		to = append(to, math.Float32frombits(w))
	}
	return to
}

// appendInts appends a single integer or a packed list of integers.
func (r *reader) appendInts(to []int64, v uint64, s []byte) []int64 {
	if s == nil {
		r.countElement()
		return append(to, int64(v))
	}
	for len(s) > 0 {
		x, n := protowire.ConsumeVarint(s)
		if n < 0 {
			fail("a list of integers is damaged or truncated")
		}
		r.countElement()
		to, s = append(to, int64(x)), s[n:]
	}
	return to
}

// value parses the name, type and shape of an input or output.
func (r *reader) value(s []byte) (v Value) {
	r.countItem()
	v.Any = true
	r.fields(s, "an input or output", func(n protowire.Number, _ uint64, s []byte) {
		switch n {
		case 1:
			v.Name = r.text(s)
		case 2:
			r.valueType(&v, s)
		}
	})
	if len(v.Dims) > maxAxes {
		fail("%q has %d axes, but at most %d are supported", v.Name, len(v.Dims), maxAxes)
	}
	return v
}

// The fields of a TypeProto, of which one is set.
const (
	tensorType   = 1
	sequenceType = 4
	mapType      = 5
)

// valueType parses a tensor type or a sequence of maps. For other types, v.Type stays 0, and the
// caller rejects the value if it needs it.
func (r *reader) valueType(v *Value, s []byte) {
	const elementField, valueField = 1, 2
	if maps := r.field(s, sequenceType, elementField, mapType); maps != nil {
		v.Map, s = true, r.field(maps, valueField)
	}
	r.fields(r.field(s, tensorType), "a type", func(n protowire.Number, e uint64, s []byte) {
		switch {
		case n == 1:
			v.Type = Type(e)
		case n == 2 && !v.Map:
			v.Any = false
			r.fields(s, "a shape", func(_ protowire.Number, _ uint64, s []byte) { v.Dims = append(v.Dims, r.dim(s)) })
		}
	})
}

// field returns the nested message of a type at a path of field numbers, or nil if there is none.
func (r *reader) field(message []byte, path ...protowire.Number) []byte {
	for _, want := range path {
		var found []byte
		r.fields(message, "a type", func(n protowire.Number, _ uint64, s []byte) {
			if n == want {
				found = s
			}
		})
		message = found
	}
	return message
}

func (r *reader) dim(s []byte) (d Dim) {
	r.countItem()
	r.fields(s, "a shape", func(n protowire.Number, v uint64, s []byte) {
		switch n {
		case 1:
			d.Size = max(int64(v), 0) // some exporters write -1 for a size that is not fixed
		case 2:
			d.Name = r.text(s)
		}
	})
	return d
}
