// Package link converts an ordinary program, a WASI preview 1 command, into a job module. It links
// a deterministic WASI host (host/host.h) into the module, gives it a fixed-size memory within
// which the program's own memory can grow, limits the call depth, and makes proc_exit(0) unwind to
// shardy_run. The result has no imports and exports the job interface. It is then linted, metered
// and test-run like any other module.
//
// [Initialiser] and [Snapshot] move a program's start-up out of its tasks.
//
// The package does not type-check, and it copies the parts that it does not need to change. Time
// and memory are linear in the size of the program. Programs compiled by Go get special handling
// that relies on that compiler's calling convention.
package link

import (
	_ "embed"
	"errors"

	"github.com/shardy-network/orchestrator/actors/admission/wasm"
)

//go:embed host/host.wasm
var host []byte

// ErrImport is returned for a program that imports something that is unavailable to jobs.
var ErrImport = errors.New("program has an unsupported import")

const (
	defaultPages  = 1024 // default memory size, in 64 KiB pages
	headroomPages = 512  // the default is raised to leave this many pages beyond the program's initial memory and files
	maxLinked     = 64 << 20
	// maxDepth is the budget for nested calls. A function costs one unit plus one for every 43
	// locals, so that the calls fit both in an interpreter's 2,000 frames and in a browser's 1 MiB
	// stack. Functions that make no calls cost nothing.
	maxDepth = 1200
)

// sharedExport is the name of an optional function of a program, which returns a constant address in its initial
// memory. The contents of the shared files are then at that address when the program starts, and take no other memory.
// The program must have no data segment above it.
const sharedExport = "shardy_shared_address"

// The last words of the image, by their distance in bytes from its end.
const (
	firstPagesWord = 12
	maxPagesWord   = 8
	addressWord    = 4 // the image's own address
)

// IsProgram reports whether a module is a program that must be linked: it exports _start or has
// imports, and does not export shardy_run.
func IsProgram(b []byte) bool {
	yes, err := catchRefusal(func() bool {
		if len(b) >= 8 && string(b[:8]) == component {
			return true // Link explains that components are not supported
		}
		r := &reader{b: b, at: len(header)}
		if len(b) < len(header) || string(b[:len(header)]) != header {
			return false
		}
		program := false
		for !r.done() {
			id := r.byte()
			s := &reader{b: r.readBytes(r.u32())}
			switch id {
			case 2:
				program = program || s.u32() > 0
			case 7:
				for range s.u32() {
					name := s.text()
					s.byte()
					s.u32()
					if name == "shardy_run" {
						return false
					}
					program = program || name == "_start"
				}
			}
		}
		return program
	})
	return yes && err == nil
}

// catchRefusal calls do, which parses untrusted input, and converts a panic with a *wasm.Error into
// a returned error.
func catchRefusal[T any](do func() T) (v T, err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case *wasm.Error:
			err = p
		default:
			panic(p)
		}
	}()
	return do(), nil
}

// DefaultTurn is the call depth at which a Go program unwinds all its WebAssembly frames and
// resumes from its own stack in linear memory. Recursion in Go programs is therefore limited only
// by memory.
const DefaultTurn = 600

// Link converts a program into a job module. Errors are of type *wasm.Error, with a kind from
// package wasm or ErrImport. The turn argument should be DefaultTurn; tests pass smaller values to
// check that it does not affect results.
func Link(program []byte, turn uint32) ([]byte, error) {
	return catchRefusal(func() []byte {
		if len(program) > MaxRuntime {
			fail(wasm.ErrTooLarge, "program size of %d bytes exceeds the limit of %d", len(program), MaxRuntime)
		}
		l := newLinker(program)
		l.unwindDepth = turn
		return l.link()
	})
}

// linker holds the state of one call to Link. The embedded module is the program, and host is the
// WASI implementation that is linked into it.
type linker struct {
	*module
	host        *module
	settings    Settings
	unwindDepth uint32
	size        uint32            // memory size in pages
	image       *image            // stored below the host's state
	texts       uint32            // offset in the image of the host's address 0, which locates its strings
	notes       map[string]uint32 // offset in the image of the explanation of each unsupported import

	stubs         []importedFunction // imports that the WASI host does not implement
	target        []uint32           // new index of each imported function
	exits         []bool             // whether each function may reach proc_exit, by its index in the program
	indirectExits map[signature]bool // signatures through which such a function may be called indirectly

	depth, exited, pinned uint32 // indices of the added globals
	state                 uint32 // index of StateGlobal
	unwindIndex           uint32 // index of the function built by unwindFunction
	codeBytes             int    // bytes of code generated so far
}

func newLinker(program []byte) *linker {
	l := &linker{module: parse(program), host: parse(host)}
	l.settings = readSettings(l.module.settings)
	return l
}

func (l *linker) defined(i int) uint32 { return uint32(len(l.functions) + i) }

func (l *linker) link() []byte {
	l.refuseImports()
	start, ok := l.exports["_start"]
	if !ok || start.kind != 0 || l.signatureOf(start.index) != (signature{}) {
		fail(wasm.ErrExports, "the program does not export _start: build a command, not a library")
	}
	if _, defined := l.raw[5]; !defined || l.pages == 0 {
		fail(wasm.ErrMemory, "the program does not define a memory")
	}
	l.buildImage()
	l.sizeMemory()
	l.image.relocate(l.imageAddress())
	l.depth, l.exited, l.pinned = l.globals, l.globals+1, l.globals+2
	l.state = l.globals + 3
	for _, i := range l.imports {
		l.target = append(l.target, l.resolveImport(i))
	}
	l.unwindIndex = l.defined(len(l.host.functions) + len(l.stubs))
	elements := []byte(nil)
	if raw := l.raw[9]; raw != nil {
		elements = l.elements(&reader{b: raw}, l.index)
	}
	l.findExits()

	var bodies [][]byte
	var types []uint32
	add := func(t uint32, code []byte) {
		if l.codeBytes += len(code); l.codeBytes > maxLinked {
			fail(wasm.ErrTooLarge, "the linked program exceeds %d bytes", maxLinked)
		}
		types, bodies = append(types, t), append(bodies, code)
	}
	for f := range l.functions {
		add(l.functions[f].signature, l.instrument(f))
	}
	for _, f := range l.host.functions {
		add(l.typeIndex(l.host.types[f.signature], false), l.hostFunction(f))
	}
	for _, i := range l.stubs {
		add(i.signature, l.stub(i))
	}
	add(l.typeIndex(signature{"\x7e\x7f", "\x7f"}, false), l.unwindFunction())
	return l.assemble(types, bodies, elements)
}

// Memory returns the size in bytes of the memory that a program has after linking. Its errors are
// like those of Link.
func Memory(program []byte) (uint64, error) {
	return catchRefusal(func() uint64 {
		l := newLinker(program)
		l.buildImage()
		l.sizeMemory()
		return uint64(l.size) << 16
	})
}

// buildImage sets l.image, l.texts and l.notes. The parts that the code refers to follow the settings, so that their
// distance from the host's state is the same for all settings.
func (l *linker) buildImage() {
	l.image = newImage(l.settings)
	l.image.align()
	data := reader{b: l.host.raw[11]}
	count := data.u32()
	texts, _ := readSegments(data, count) // a test checks that there is exactly one
	l.texts = l.image.add(texts[0].data) - uint32(texts[0].at)
	l.notes = map[string]uint32{}
	for _, i := range l.imports {
		if _, implemented := l.host.exports[i.name]; implemented || i.isDepthQuery() || l.notes[i.name] != 0 {
			continue
		}
		if len(l.notes) == maxUnsupported {
			fail(ErrImport, "the program imports more than %d functions that WASI preview 1 does not define", maxUnsupported)
		}
		l.notes[i.name] = l.image.add([]byte(explainUnsupported(i.name) + "\x00"))
	}
	l.image.add(make([]byte, firstPagesWord))
	l.image.align()
	l.image.put(len(l.image.bytes)-firstPagesWord, l.pages, l.maxPages)
	l.image.pointers = append(l.image.pointers, len(l.image.bytes)-addressWord)
}

// sizeMemory sets l.size, the size of the linked module's memory.
func (l *linker) sizeMemory() {
	size := uint64(len(l.image.bytes))
	if _, inPlace := l.exports[sharedExport]; !inPlace {
		size += l.image.shared
	}
	given := uint32(min(size, 2*MaxMemory) >> 16)
	begin := l.pages + given
	l.size = max(defaultPages, begin+headroomPages)
	if l.settings.Memory > 0 {
		l.size = uint32(l.settings.Memory >> 16)
	}
	if l.pages > MaxMemory>>16 || l.size > MaxMemory>>16 {
		fail(wasm.ErrTooLarge, "the program and its files need %d MiB of memory at start, but a job can have at most %d MiB", begin>>4, MaxMemory>>20)
	}
	if begin+1 >= l.size {
		fail(wasm.ErrTooLarge, "the program needs %d KiB of memory at start, which leaves too little of the job's %d KiB: raise --memory", begin<<6, l.size<<6)
	}
}

// resolveImport returns the index of the host function that implements an import. If the host has
// none, it adds a stub that returns an error.
func (l *linker) resolveImport(i importedFunction) uint32 {
	e, ok := l.host.exports[i.name]
	if ok && l.host.signatureOf(e.index) == l.types[i.signature] {
		return l.defined(int(e.index) - len(l.host.imports))
	}
	if ok {
		fail(ErrImport, "import %s does not have the signature that WASI preview 1 defines", i.name)
	}
	if i.isDepthQuery() && l.types[i.signature] != (signature{"", "\x7f"}) {
		fail(ErrImport, "import %s must have no parameters and return an i32", i.name)
	}
	l.stubs = append(l.stubs, i)
	return l.defined(len(l.host.functions) + len(l.stubs) - 1)
}

func (l *linker) index(f uint32) uint32 {
	if f < uint32(len(l.imports)) {
		return l.target[f]
	}
	return f - uint32(len(l.imports))
}

func (l *linker) hostExport(name string) uint32 {
	return l.defined(int(l.host.exports[name].index) - len(l.host.imports))
}

// stub returns the body of an import that the WASI host does not implement. Except for the depth
// query, it records why the import is unsupported, and fails with ENOSYS.
func (l *linker) stub(i importedFunction) []byte {
	if i.isDepthQuery() {
		return l.depthQuery()
	}
	const enosys = 52
	code := l.appendAddress([]byte{0}, l.notes[i.name])
	code = u32(append(code, call), l.hostExport("note"))
	for _, t := range []byte(l.types[i.signature].results) {
		code = appendPlaceholder(code, t, enosys)
	}
	return append(code, end)
}

// appendPlaceholder appends an instruction that pushes a constant of type t. The constant is value
// for an i32, and zero or null for other types.
func appendPlaceholder(b []byte, t byte, value int64) []byte {
	if t == 0x7f {
		return signed(append(b, i32Const), value)
	}
	if _, numeric := numericTypes[t]; numeric {
		return appendConstant(b, t, make([]byte, 16))
	}
	return append(b, 0xd0, t)
}

// hostFunction returns the body of a host function, with its calls renumbered and its imports
// replaced by values that are known at link time.
func (l *linker) hostFunction(f function) []byte {
	var out []byte
	at := 0
	l.host.instructions(f, func(i instruction, _ *reader) {
		out = append(out, f.code[at:i.at]...)
		at = i.next
		if i.op != call {
			out = append(out, f.code[i.at:i.next]...)
			return
		}
		if i.arg >= uint32(len(l.host.imports)) {
			out = u32(append(out, call), l.defined(int(i.arg)-len(l.host.imports)))
			return
		}
		switch name := l.host.imports[i.arg].name; name {
		case "base":
			out = u32(append(out, globalGet), l.state)
		case "image":
			out = l.appendLoad(out, addressWord)
		case "texts":
			out = l.appendAddress(out, l.texts)
		case "pages":
			out = l.appendLoad(out, firstPagesWord)
		case "most":
			out = l.appendLoad(out, maxPagesWord)
		case "shared":
			out = l.appendSharedAddress(out)
		case "exited":
			out = u32(append(out, i32Const, 1, globalSet), l.exited)
		case "start":
			if l.hasStart {
				out = u32(append(out, call), l.index(l.start))
			}
			out = u32(append(out, call), l.index(l.exports["_start"].index))
		default:
			panic("link: unknown host import " + name) // this switch must cover every import in host.h
		}
	})
	return out
}

// stateAddress returns the address of the WASI host's state, which is at the end of the memory.
func (l *linker) stateAddress() uint32 { return l.size<<16 - StateBytes }

// imageAddress returns the address of the image. The input chunk is placed below it.
func (l *linker) imageAddress() uint32 { return l.stateAddress() - uint32(len(l.image.bytes)) }

// appendAddress appends code that pushes the address of an offset in the image. It derives the address from
// StateGlobal, because a constant would make engines compile the program again for every size of memory.
func (l *linker) appendAddress(b []byte, offset uint32) []byte {
	b = u32(append(b, globalGet), l.state)
	b = signed(append(b, i32Const), int64(int32(uint32(len(l.image.bytes))-offset)))
	return append(b, i32Sub)
}

// appendLoad appends code that pushes one of the last words of the image.
func (l *linker) appendLoad(b []byte, word uint32) []byte {
	return append(l.appendAddress(b, uint32(len(l.image.bytes))-word), i32Load, 2, 0)
}

// appendSharedAddress appends code that pushes the result of sharedExport, or 0.
func (l *linker) appendSharedAddress(b []byte) []byte {
	e, ok := l.exports[sharedExport]
	if !ok {
		return append(b, i32Const, 0)
	}
	if e.kind != 0 || l.signatureOf(e.index) != (signature{results: "\x7f"}) {
		fail(wasm.ErrExports, "%s must be a function that has no parameters and returns an i32", sharedExport)
	}
	return u32(append(b, call), l.index(e.index))
}
