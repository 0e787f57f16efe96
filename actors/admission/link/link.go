// Package link makes a job out of an ordinary program, a WASI preview 1 command: it puts a deterministic host (host/host.c)
// into the module, gives it a memory of fixed size inside which the program's own memory grows, bounds the depth of calls,
// and makes proc_exit(0) return from every function to shardy_run. What comes out has no imports and the exports of the job
// interface; admission then lints, meters and tries it like any other module.
//
// Limits: it does not type-check, and passes on what it need not understand. Time and memory are linear in the size of the
// program. Programs compiled by Go are linked by that compiler's calling convention.
package link

import (
	_ "embed"
	"errors"

	"github.com/shardy-network/orchestrator/actors/admission/wasm"
)

//go:embed host/host.wasm
var host []byte

// ErrImport refuses a program that wants what a job does not have.
var ErrImport = errors.New("program wants what a job does not have")

const (
	defaultPages  = 1024 // of the memory, unless program and files begin with more than half of it
	headroomPages = 512  // pages beside what they begin with
	maxLinked     = 64 << 20
	// maxDepth is the budget for nested calls. A function costs one, and one more for every 43 locals, so that an
	// interpreter's 2,000 frames and a browser's stack of 1 MiB both suffice; functions that call nothing are free.
	maxDepth = 1200
)

// IsProgram tells whether a module is a program to link: a command, or what imports something. A job does neither.
func IsProgram(b []byte) bool {
	yes, err := catchRefusal(func() bool {
		if len(b) >= 8 && string(b[:8]) == component {
			return true // Link says what it is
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

// guarded runs a reader of foreign bytes and returns what it refused them with.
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

// DefaultTurn is the depth of calls at which a Go program leaves all of its WebAssembly frames and goes on from its own stack,
// so that its recursion is as deep as its memory allows.
const DefaultTurn = 600

// Link turns a program into a job. Its errors are of type *wasm.Error, of the kinds of that package and ErrImport. Turn is
// DefaultTurn; tests take less, to see that it makes no difference.
func Link(program []byte, turn uint32) ([]byte, error) {
	return catchRefusal(func() []byte {
		if len(program) > MaxProgram {
			fail(wasm.ErrTooLarge, "program of %d bytes, limit %d", len(program), MaxProgram)
		}
		l := &linker{module: parse(program), host: parse(host), unwindDepth: turn}
		return l.link()
	})
}

type linker struct {
	*module
	host        *module
	settings    Settings
	unwindDepth uint32
	size        uint32 // of the memory, in pages
	args        []byte // what the program is started with, files too, below the host's state

	stubs         []importedFunction // functions that the host does not know
	target        []uint32           // new index of each imported function
	exits         []bool             // functions that may call proc_exit, in the program's numbering
	indirectExits map[signature]bool // types by which such a function may be called

	depth, exited, pinned uint32 // globals
	unwindIndex           uint32 // function
	codeBytes             int    // bytes of code so far
}

func (l *linker) defined(i int) uint32 { return uint32(len(l.functions) + i) }

func (l *linker) link() []byte {
	l.settings = readSettings(l.module.settings)
	l.refuseImports()
	start, ok := l.exports["_start"]
	if !ok || start.kind != 0 || l.signatureOf(start.index) != (signature{}) {
		fail(wasm.ErrExports, "no _start: build a command, not a library")
	}
	if _, imported := l.raw[5]; !imported || l.pages == 0 {
		fail(wasm.ErrMemory, "the program has no memory of its own")
	}
	l.args = l.settings.encode()
	l.sizeMemory()
	l.depth, l.exited, l.pinned = l.globals, l.globals+1, l.globals+2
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
			fail(wasm.ErrTooLarge, "linked program of more than %d bytes", maxLinked)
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
		add(i.signature, stub(l.types[i.signature], fileWrites[i.name]))
	}
	add(l.typeIndex(signature{"\x7e\x7f", "\x7f"}, false), l.unwindFunction())
	return l.assemble(types, bodies, elements)
}

// Memory tells how much a program will have when it is linked, in bytes. Its errors are those of Link.
func Memory(program []byte) (uint64, error) {
	return catchRefusal(func() uint64 {
		l := &linker{module: parse(program)}
		l.settings = readSettings(l.module.settings)
		l.args = l.settings.encode()
		l.sizeMemory()
		return uint64(l.size) << 16
	})
}

// measure decides how large the memory is.
func (l *linker) sizeMemory() {
	size := uint64(len(l.args))
	for _, f := range l.settings.Files {
		size += uint64(f.Shared)
	}
	given := uint32(min(size, 2*MaxMemory) >> 16)
	begin := l.pages + given
	l.size = max(defaultPages, begin+headroomPages)
	if l.settings.Memory > 0 {
		l.size = uint32(l.settings.Memory >> 16)
	}
	if l.pages > MaxMemory>>16 || l.size > MaxMemory>>16 {
		fail(wasm.ErrTooLarge, "the program begins with %d MiB of memory, its files included, and a job has at most %d", begin>>4, MaxMemory>>20)
	}
	if begin+1 >= l.size {
		fail(wasm.ErrTooLarge, "the program begins with %d KiB of memory, the job has %d", begin<<6, l.size<<6)
	}
}

// provide finds the host's function for an import, or makes one that answers "not supported".
func (l *linker) resolveImport(i importedFunction) uint32 {
	e, ok := l.host.exports[i.name]
	if ok && l.host.signatureOf(e.index) == l.types[i.signature] {
		return l.defined(int(e.index) - len(l.host.imports))
	}
	if ok {
		fail(ErrImport, "%s has another type than in preview 1", i.name)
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

// stub answers that something is not supported, or that files can only be read.
func stub(s signature, write bool) []byte {
	code, errno := []byte{0}, int64(52) // ENOSYS
	if write {
		errno = 69 // EROFS
	}
	for _, t := range []byte(s.results) {
		code = appendPlaceholder(code, t, errno)
	}
	return append(code, end)
}

// zero pushes a value that nobody looks at, or in an i32 the one given.
func appendPlaceholder(b []byte, t byte, value int64) []byte {
	switch t {
	case 0x7f:
		return signed(append(b, i32Const), value)
	case 0x7e:
		return append(b, i64Const, 0)
	case 0x7d:
		return append(b, 0x43, 0, 0, 0, 0)
	case 0x7c:
		return append(b, 0x44, 0, 0, 0, 0, 0, 0, 0, 0)
	case 0x7b:
		return append(append(b, 0xfd, 12), make([]byte, 16)...)
	}
	return append(b, 0xd0, t)
}

// hostFunction fills in what the host does not know until it is linked.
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
			out = signed(append(out, i32Const), int64(int32(l.stateAddress())))
		case "args":
			out = signed(append(out, i32Const), int64(int32(l.argsAddress())))
		case "pages":
			out = signed(append(out, i32Const), int64(l.pages))
		case "most":
			out = signed(append(out, i32Const), int64(int32(l.maxPages)))
		case "exited":
			out = u32(append(out, i32Const, 1, globalSet), l.exited)
		case "start":
			if l.hasStart {
				out = u32(append(out, call), l.index(l.start))
			}
			out = u32(append(out, call), l.index(l.exports["_start"].index))
		default:
			panic("link: the host wants " + name) // host.c and this switch belong together
		}
	})
	return out
}

// base is the address of the host's state.
func (l *linker) stateAddress() uint32 { return l.size<<16 - StateBytes }

// floor is the address of the arguments; the chunk lies below.
func (l *linker) argsAddress() uint32 { return l.stateAddress() - (uint32(len(l.args))+15)&^15 }
