package wasmbin

import "slices"

// An Editor reads a function and changes it. Changes MUST be made in the order of their offsets, which always refer to
// the original body.
type Editor struct {
	*Code
	out     Asm // the new instructions so far
	copied  int // the offset up to which out replaces the original
	changed bool
	added   []Locals
	next    uint32 // the index of the next added local
	scratch [256]byte
}

// Edit calls edit for each of the first count functions, and stores its changes.
func (m *Module) Edit(count int, edit func(f int, e *Editor)) {
	e := new(Editor)
	for f := range count {
		c := m.Code(f)
		*e = Editor{Code: c, out: e.out[:0], copied: c.Begin, added: e.added[:0], next: uint32(c.Locals)}
		edit(f, e)
		if e.changed {
			declarations := appendVector(e.Asm(), append(c.Declared, e.added...), Locals.encode)
			m.Functions[f].Body = slices.Concat[[]byte](declarations, e.out, c.Data[e.copied:])
		}
	}
}

// Asm returns empty code for the next change. All results share their memory.
func (e *Editor) Asm() Asm { return e.scratch[:0] }

// AddLocals declares further locals, and returns the index of the first.
func (e *Editor) AddLocals(count uint32, t byte) uint32 {
	e.added = append(e.added, Locals{Count: count, Type: t})
	e.next += count
	return e.next - count
}

// RetypeLocals gives another type to the declared locals of one type.
func (e *Editor) RetypeLocals(from, to byte) {
	for n, l := range e.Declared {
		if l.Type == from {
			e.Declared[n].Type = to
			e.changed = true
		}
	}
}

// Splice puts code in place of the bytes between two offsets.
func (e *Editor) Splice(from, to int, code Asm) {
	e.out = append(append(e.out, e.Data[e.copied:from]...), code...)
	e.copied = to
	e.changed = true
	e.module.grow(len(code) - (to - from))
}

func (m *Module) grow(bytes int) {
	m.growth += bytes
	if m.MaxGrowth > 0 && m.growth > m.MaxGrowth {
		Fail(ErrTooLarge, "rewriting adds more than %d bytes to the code", m.MaxGrowth)
	}
}

// Insert puts code before the byte at an offset, after any that was inserted there earlier.
func (e *Editor) Insert(at int, code Asm) { e.Splice(at, at, code) }

// Replace puts code in place of an instruction.
func (e *Editor) Replace(i *Instruction, code Asm) { e.Splice(i.At, i.End, code) }

// Growth returns the number of bytes that have been added to the code.
func (m *Module) Growth() int { return m.growth }

// RemoveExceptions removes the tags, and turns references to exceptions into i64, outside the bodies of functions.
func (m *Module) RemoveExceptions() {
	for n, s := range m.Types {
		m.Types[n] = s.WithoutExceptions()
	}
	for n, g := range m.Globals {
		if g.Type == ExnRef {
			m.Globals[n] = Global{Type: I64, Mutable: g.Mutable, Init: Asm{}.I64(0)}
		}
	}
	m.Exports = slices.DeleteFunc(m.Exports, func(e Export) bool { return e.Kind == TagKind })
	m.Tags = nil
	m.typeIndex = nil
	m.Dialect.Exceptions = false
}
