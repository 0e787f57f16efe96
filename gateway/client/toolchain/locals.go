package toolchain

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// These constants describe the table in locals.c of the sysroot. An entry is a variable in little-endian order.
// The entries are followed by an empty one, and then by a displacement of 4 bytes for each.
const (
	localsMarker = "shardy.thread_locals.v1\x00"
	maxLocals    = 512
	entryBytes   = 8
)

// A variable is a range of a program's memory.
type variable struct{ Address, Size uint32 }

// threadLocals finds the thread-local variables in the linker's list of removed sections and in its map.
//
// Without shared memory, clang compiles them as ordinary variables. With -femulated-tls, it also emits an unused
// descriptor __emutls_v.NAME for each, and the removal of that descriptor is the only trace of what they were.
func threadLocals(removed, layout string) (variables []variable) {
	sections := map[string]bool{}
	for line := range strings.Lines(removed) {
		section := strings.TrimPrefix(strings.TrimSpace(line), "removing unused section ")
		if file, name, ok := strings.Cut(section, ":(.data.__emutls_v."); ok {
			sections[file+":(.data."+name] = true
			sections[file+":(.bss."+name] = true
		}
	}
	for line := range strings.Lines(layout) {
		const indent = "         " // It separates the numbers from the name of an input section.
		numbers, section, _ := strings.Cut(strings.TrimSpace(line), indent)
		// The C++ library's record of the current exceptions is thread-local too, but has no descriptor.
		if !sections[section] && !strings.Contains(section, "(cxa_exception_storage.cpp.o):(.bss.") {
			continue
		}
		var v variable
		var offset uint32
		if _, err := fmt.Sscanf(numbers, "%x %x %x", &v.Address, &offset, &v.Size); err == nil && v.Size > 0 {
			variables = append(variables, v)
		}
	}
	return variables
}

// separateThreadLocals gives each thread its own copies of the variables. It lists them in the module's table, and makes
// the code add a variable's displacement wherever it uses its address. The module must have been linked with
// --emit-relocs, whose sections are removed.
func separateThreadLocals(l linked, variables []variable) {
	if displacements, ok := listThreadLocals(l.Module, variables); ok {
		displace(l.Module, findUses(l.Module, codeSection(l.binary), variables), displacements)
	}
	l.Custom = slices.DeleteFunc(l.Custom, func(c wasmbin.Custom) bool {
		return c.Name == "linking" || strings.HasPrefix(c.Name, "reloc.")
	})
}

// listThreadLocals fills the table, if there is one, and returns the address of its first displacement.
func listThreadLocals(m *wasmbin.Module, variables []variable) (uint32, bool) {
	empty := append([]byte(localsMarker), make([]byte, (maxLocals+1)*entryBytes)...)
	for i, segment := range m.Data {
		at := bytes.Index(segment.Bytes, empty)
		if at < 0 {
			continue
		}
		if len(variables) > maxLocals {
			wasmbin.Fail(wasmbin.ErrTooLarge, "%d thread-local variables exceed the limit of %d", len(variables), maxLocals)
		}
		m.Data[i].Bytes = slices.Clone(segment.Bytes)
		_, _ = binary.Encode(m.Data[i].Bytes[at+len(localsMarker):], binary.LittleEndian, variables) // They fit.
		return segment.Address + uint32(at+len(empty)), true
	}
	return 0, false
}

func codeSection(module []byte) wasmbin.Section {
	for s := range wasmbin.Sections(module) {
		if s.ID == wasmbin.CodeSection {
			return s
		}
	}
	return wasmbin.Section{}
}

// A use is the address of a variable in an instruction.
type use struct{ offset, variable int }

// relocationsWithAddend lists the types of relocations that can occur in 64-bit code and have an addend. All refer to
// memory; see Linking.md of WebAssembly's tool conventions.
var relocationsWithAddend = []byte{14, 15, 17, 25}

// findUses returns the uses of the variables, in the order of their offsets in the module. An address alone does not
// identify its variable, because the compiler folds the -1 of v[i-1] into it.
func findUses(m *wasmbin.Module, code wasmbin.Section, variables []variable) (uses []use) {
	r := wasmbin.Reader{Data: m.CustomData("reloc.CODE")}
	r.U32() // the index of the section
	for range r.U32() {
		kind := r.Byte()
		offset := int(r.U32())
		r.U32() // the index of the symbol
		if !slices.Contains(relocationsWithAddend, kind) {
			continue
		}
		address := uint32((&wasmbin.Reader{Data: code.Data, At: offset}).I64() - r.I64())
		if n := slices.IndexFunc(variables, func(v variable) bool { return v.Address == address }); n >= 0 {
			uses = append(uses, use{offset: code.Base + offset, variable: n})
		}
	}
	return uses
}

// displace adds the displacement to each use, which is a constant or the offset of a load or a store.
func displace(m *wasmbin.Module, uses []use, displacements uint32) {
	m.Edit(len(m.Functions), func(_ int, e *wasmbin.Editor) {
		scratch := map[byte]uint32{} // a local for each type
		for !e.Done() && len(uses) > 0 {
			i := e.Next()
			if uses[0].offset >= e.Base+i.End {
				continue
			}
			add := wasmbin.Asm{}.I64(int64(displacements)+4*int64(uses[0].variable)).Op(op.I64Load32U, 2, 0, op.I64Add)
			uses = uses[1:]
			switch operands := e.Effect(i).Params; len(operands) {
			case 0:
				e.Insert(i.End, add)
			case 1:
				e.Insert(i.At, add)
			default: // A value lies above the address.
				value, ok := scratch[operands[1]]
				if !ok {
					value = e.AddLocals(1, operands[1])
					scratch[operands[1]] = value
				}
				e.Insert(i.At, e.Asm().Set(value).Op(add...).Get(value))
			}
		}
	})
}
