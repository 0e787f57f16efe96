package wasm

// Options configures Rewrite.
type Options struct {
	// CanonicalNaN replaces a NaN with the canonical NaN wherever its bits could become observable:
	// in a store, a reinterpretation, a copysign or a vector. It is required for every
	// floating-point module whose author is not trusted. It has no effect on modules of class
	// Integer.
	CanonicalNaN bool
	// Blocks charges fuel for the basic blocks that are reached instead of for whole functions and
	// loop iterations. The Go compiler turns each function into one big loop, so without this
	// option a Go program would pay for the whole function at every jump.
	Blocks bool
	// First canonicalises vector NaNs as version 1 of the rewriter did, wherever one can arise.
	// Results and fuel are the same, but the module runs more slowly.
	First  bool
	Limits Limits
}

// Rewrite lints a module and returns a copy with fuel metering. Fuel is charged on entry to every
// function and every loop iteration, at one unit for each instruction up to the next charge,
// counting both arms of an if. Bulk memory and table operations cost one more unit for every 64
// bytes or elements. Custom sections are dropped. The same input and options always give the same
// output. It is [Portable], unless it would then exceed the size limit.
//
// The module cannot access the fuel counter, because Lint has checked that it refers only to its
// own globals and locals.
func Rewrite(b []byte, options Options) ([]byte, error) {
	limits := options.Limits.withDefaults()
	m, err := parse(b, limits)
	if err != nil {
		return nil, err
	}
	if _, err := m.lint(limits); err != nil {
		return nil, err
	}
	out := append(make([]byte, 0, len(b)*2), b[:8]...)
	counted := false
	for _, s := range m.sections {
		if !counted && rank[s.id] > rank[sectionGlobal] {
			out = appendSection(out, sectionGlobal, appendCounter([]byte{1}))
			counted = true
		}
		data := s.data
		switch s.id {
		case sectionGlobal:
			data = appendCounter(incrementLength(data))
			counted = true
		case sectionExport:
			data = appendExport(incrementLength(data), FuelGlobal, exportGlobal, uint32(m.globals))
		case sectionCode:
			if data, err = m.rewriteCode(options, limits); err != nil {
				return nil, err
			}
		}
		out = appendSection(out, s.id, data)
	}
	if len(out) > limits.RewrittenBytes {
		return nil, refuse(ErrTooLarge, -1, "rewritten module size of %d bytes exceeds the limit of %d", len(out), limits.RewrittenBytes)
	}
	// A module that would become too large stays as it is, and the sandbox makes it portable.
	out, _ = MakePortable(out, limits.RewrittenBytes)
	return out, nil
}

func appendSection(b []byte, id byte, data []byte) []byte {
	return append(appendU32(append(b, id), uint32(len(data))), data...)
}

// incrementLength returns a copy of an encoded vector with its length prefix increased by one.
func incrementLength(data []byte) []byte {
	c := &cursor{b: data}
	n := c.u32()
	return append(appendU32(nil, n+1), data[c.at:]...)
}

// appendCounter appends the definition of the fuel counter, a mutable i64 global that starts at
// zero.
func appendCounter(b []byte) []byte { return append(b, typeI64, 1, opI64Const, 0, opEnd) }

func appendExport(b []byte, name string, kind byte, index uint32) []byte {
	b = append(appendU32(b, uint32(len(name))), name...)
	return appendU32(append(b, kind), index)
}

func (m *module) rewriteCode(options Options, limits Limits) ([]byte, error) {
	out := appendU32(nil, uint32(len(m.bodies)))
	for f := range m.bodies {
		code, err := m.rewriteBody(f, options, limits)
		if err != nil {
			return nil, err
		}
		out = append(appendU32(out, uint32(len(code))), code...)
		if len(out) > limits.RewrittenBytes {
			return nil, refuse(ErrTooLarge, -1, "rewritten code exceeds the limit of %d bytes", limits.RewrittenBytes)
		}
	}
	return out, nil
}
