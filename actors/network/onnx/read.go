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
	m = &Model{Metadata: map[string]string{}}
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
			r.opset(m, s)
		case 14:
			key, value := r.pair(s)
			m.Metadata[key] = value
		case 20:
			fail("the file contains training information, which is not supported: export the network for inference")
		case 25:
			fail("the file defines functions, which are not supported: export the network with its functions inlined")
		}
	})
	if m.Graph == nil || len(m.Graph.Outputs) == 0 {
		fail("the file contains no network: it is damaged or is not an ONNX file")
	}
	return m, nil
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
type reader struct{ nodes, items int }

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

func (r *reader) opset(m *Model, s []byte) {
	domain, version := "", int64(0)
	r.fields(s, "the list of operator sets", func(n protowire.Number, v uint64, s []byte) {
		switch n {
		case 1:
			domain = r.text(s)
		case 2:
			version = int64(v)
		}
	})
	if isStandardDomain(domain) {
		m.Opset = version
	}
}

func isStandardDomain(domain string) bool { return domain == "" || domain == "ai.onnx" }

func (r *reader) graph(s []byte, depth int) *Graph {
	if depth > maxDepth {
		fail("subgraphs are nested more than %d deep", maxDepth)
	}
	g := &Graph{Weights: map[string]*Tensor{}}
	r.fields(s, "the network", func(n protowire.Number, _ uint64, s []byte) {
		switch n {
		case 1:
			if r.nodes++; r.nodes > maxNodes {
				fail("the network has more than %d nodes", maxNodes)
			}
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
			if node.Domain = r.text(s); isStandardDomain(node.Domain) {
				node.Domain = ""
			}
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
			r.countItem()
			a.Texts, seen = append(a.Texts, r.text(s)), Texts
		case 20:
			a.Kind = Kind(v)
		case 21:
			fail("an attribute refers to an attribute of a function, which is not supported")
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

// appendInts appends a single integer or a packed list of integers. Each counts towards maxItems,
// so it is meant for short lists such as shapes and attributes.
func (r *reader) appendInts(to []int64, v uint64, s []byte) []int64 {
	if s == nil {
		r.countItem()
		return append(to, int64(v))
	}
	for len(s) > 0 {
		x, n := protowire.ConsumeVarint(s)
		if n < 0 {
			fail("a list of integers is damaged or truncated")
		}
		r.countItem()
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
			r.fields(s, "a type", func(n protowire.Number, _ uint64, s []byte) {
				if n != 1 {
					return // a sequence or map; its Type stays 0, and the caller rejects it if it needs the value
				}
				r.fields(s, "a type", func(n protowire.Number, e uint64, s []byte) {
					switch n {
					case 1:
						v.Type = Type(e)
					case 2:
						v.Any = false
						r.fields(s, "a shape", func(_ protowire.Number, _ uint64, s []byte) { v.Dims = append(v.Dims, r.dim(s)) })
					}
				})
			})
		}
	})
	if len(v.Dims) > maxAxes {
		fail("%q has %d axes, but at most %d are supported", v.Name, len(v.Dims), maxAxes)
	}
	return v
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
