package wasmbin

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"iter"
)

// These are the first bytes of a module, and of a component.
const (
	Header          = "\x00asm\x01\x00\x00\x00"
	ComponentHeader = "\x00asm\x0d\x00\x01\x00"
)

// These are the identifiers of sections.
const (
	CustomSection = iota
	TypeSection
	ImportSection
	FunctionSection
	TableSection
	MemorySection
	GlobalSection
	ExportSection
	StartSection
	ElementSection
	CodeSection
	DataSection
	DataCountSection
	TagSection
)

// SectionOrder is the order that the binary format prescribes. Custom sections may be anywhere.
var SectionOrder = []byte{
	TypeSection, ImportSection, FunctionSection, TableSection, MemorySection, TagSection, GlobalSection,
	ExportSection, StartSection, ElementSection, DataCountSection, CodeSection, DataSection,
}

// A Section reads the content of one section.
type Section struct {
	Reader
	ID    byte
	Name  string // that of a custom section, which the Reader has already read
	Start int    // the offset of the identifier in the module
}

// Sections yields the sections of a module without decoding them.
func Sections(module []byte) iter.Seq[Section] {
	return func(yield func(Section) bool) {
		if bytes.HasPrefix(module, []byte(ComponentHeader)) {
			Fail(ErrUnsupported, "%s", FeatureComponent)
		}
		if !bytes.HasPrefix(module, []byte(Header)) {
			FailAt(0, ErrMalformed, "no WebAssembly version 1 header")
		}
		for r := (Reader{Data: module, At: len(Header)}); !r.Done(); {
			s := Section{Start: r.At}
			s.ID = r.Byte()
			s.Reader = r.part()
			if s.ID == CustomSection {
				s.Name = s.name()
			}
			if !yield(s) {
				return
			}
		}
	}
}

// HasCode reports whether a module's code section has at most 1 MiB, and the given SHA-256 in hexadecimal.
func HasCode(module []byte, hash string) bool {
	for s := range Sections(module) {
		if s.ID == CodeSection && len(s.Data) <= 1<<20 {
			return fmt.Sprintf("%x", sha256.Sum256(s.Data)) == hash
		}
	}
	return false
}

// Section appends a section with the given content.
func (a Asm) Section(id byte, content []byte) Asm { return append(a, id).Sized(content) }

// Custom appends a custom section.
func (a Asm) Custom(name string, content []byte) Asm {
	head := Asm{}.Text(name)
	return a.Op(CustomSection).U32(uint32(len(head) + len(content))).Op(head...).Op(content...)
}
