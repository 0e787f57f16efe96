package link

// assemble encodes the sections of the linked module.
func (l *linker) assemble(types []uint32, bodies [][]byte, elements []byte) []byte {
	size := l.codeBytes + len(l.raw[11]) + len(l.raw[9])*2 + 1<<16
	out := append(make([]byte, 0, size), header...)
	section := func(id byte, data []byte) { out = appendSection(out, id, data) }
	signatures := u32(nil, uint32(len(l.types)))
	for _, t := range l.types {
		signatures = text(text(append(signatures, 0x60), t.params), t.results)
	}
	section(1, signatures)

	functions := u32(nil, uint32(len(types)))
	for _, t := range types {
		functions = u32(functions, t)
	}
	section(3, functions)
	section(4, l.raw[4])
	section(5, u32(u32([]byte{1, 1}, l.size), l.size))

	globals := u32(nil, l.globals+4)
	if raw := l.raw[6]; raw != nil {
		r := &reader{b: raw}
		r.u32()
		globals = append(globals, raw[r.at:]...)
	}
	for range 3 {
		globals = append(globals, 0x7f, 1, i32Const, 0, end)
	}
	globals = append(signed(append(globals, 0x7f, 1, i32Const), int64(int32(l.stateAddress()))), end)
	section(6, globals)

	exports := append(text([]byte{4}, "memory"), 2, 0)
	for _, name := range []string{"shardy_alloc", "shardy_run"} {
		exports = u32(append(text(exports, name), 0), l.hostExport(name))
	}
	section(7, u32(append(text(exports, StateGlobal), 3), l.state))

	section(9, elements)
	data, segments := l.data()
	if _, counted := l.raw[12]; counted {
		section(12, u32(nil, segments))
	}
	code := u32(make([]byte, 0, l.codeBytes+5*len(bodies)+5), uint32(len(bodies)))
	for _, b := range bodies {
		code = append(u32(code, uint32(len(b))), b...)
	}
	section(10, code)
	section(11, data)
	return out
}
