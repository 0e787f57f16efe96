package kernel

import (
	"encoding/binary"
	"slices"
)

// module collects the parts of a WebAssembly module.
type module struct {
	types     [][]byte
	functions [][]byte // type index of each function
	bodies    [][]byte
	data      [][]byte
}

type export struct {
	name  string
	kind  byte
	index uint32
}

// add adds a function with body c and returns the cost of calling it. The arguments parameters and
// own are its numbers of i32 parameters and i32 locals. If scratch is set, the function also gets
// the scratch locals that built-ins and inlined calls need.
func (m *module) add(c *code, parameters int, results []byte, own int, scratch bool) uint64 {
	m.functions = append(m.functions, m.typeOf(parameters, results))
	m.bodies = append(m.bodies, m.body(c, own, scratch))
	return c.cost + 2 // one unit for the call and one for the final end
}

func (m *module) typeOf(parameters int, results []byte) []byte {
	t := append([]byte{0x60}, sized(slices.Repeat([]byte{typeWord}, parameters))...)
	t = append(t, sized(results)...)
	at := slices.IndexFunc(m.types, func(other []byte) bool { return slices.Equal(other, t) })
	if at < 0 {
		at = len(m.types)
		m.types = append(m.types, t)
	}
	return binary.AppendUvarint(nil, uint64(at))
}

// body returns an encoded function body: the local declarations followed by the code.
func (m *module) body(c *code, own int, scratch bool) []byte {
	locals := []byte{1}
	if scratch {
		locals[0] = 3
		own += scratchWords
	}
	locals = append(binary.AppendUvarint(locals, uint64(own)), typeWord)
	if scratch {
		locals = append(locals, 1, typeVector, inlinedValues, typeWord)
	}
	return sized(slices.Concat(locals, c.bytes, []byte{opEnd}))
}

// encode returns the twin (the module that runs the kernel on a CPU) as a WebAssembly binary. If
// counted is set, the binary includes the global variable for fuel.
func (t *twin) encode(exports []export, counted bool) []byte {
	size := binary.AppendUvarint(nil, (uint64(t.top)+0xffff)>>16)
	out := []byte("\x00asm\x01\x00\x00\x00")
	out = append(out, section(1, vector(t.types))...)
	out = append(out, section(3, vector(t.functions))...)
	out = append(out, section(5, slices.Concat([]byte{1, 1}, size, size))...)
	if counted {
		out = append(out, section(6, []byte{1, typeLong, 1, opConst64, 0, opEnd})...)
	}
	var names [][]byte
	for _, e := range exports {
		names = append(names, binary.AppendUvarint(append(sized([]byte(e.name)), e.kind), uint64(e.index)))
	}
	out = append(out, section(7, vector(names))...)
	out = append(out, section(10, vector(append(slices.Clip(t.bodies), t.body(&t.run, runLocals, false))))...)
	if len(t.data) > 0 {
		out = append(out, section(11, vector(t.data))...)
	}
	return out
}

func section(id byte, content []byte) []byte { return append([]byte{id}, sized(content)...) }

func vector(items [][]byte) []byte {
	return append(binary.AppendUvarint(nil, uint64(len(items))), slices.Concat(items...)...)
}

func sized(b []byte) []byte { return append(binary.AppendUvarint(nil, uint64(len(b))), b...) }
