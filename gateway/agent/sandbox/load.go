package sandbox

import (
	"crypto/sha256"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/native"
)

// A module's memory size, data and settings are not compiled: the engine applies them to each instance. The variants
// of a program therefore share their compiled code, both in the child and in the cache.

// module is a loaded module.
type module struct {
	*program
	initial *initialState  // nil if the module could not be separated, so that its program includes the state
	steps   *native.Runner // nil unless the program is adapted
}

// initialState is the part of a module that is not code. See wasm.Parts.
type initialState struct {
	pages     uint32
	data      []wasm.Segment
	variables map[string]uint32
}

// program is the code of one or more modules.
type program struct {
	source      []byte
	reusable    bool // source exports wasm.ResetFunction
	adapted     bool // compiled has the import of package native; interpreted never has
	high        bool // its memory may have addresses above 2 GiB
	compiled    code
	interpreted code // nil until a task needs it
	users       int  // the number of loaded modules
}

// separate returns the name of a module's code, and its parts. These are nil for a module that admission would refuse.
func separate(name [32]byte, module []byte) ([32]byte, *wasm.Parts) {
	parts, ok := wasm.Separate(module, link.Metering.Limits)
	if !ok {
		return name, nil
	}
	name = parts.CodeName()
	if parts.Pages > wasm.MaxSignedPages { // wazero needs other code for it.
		name = sha256.Sum256(name[:])
	}
	return name, parts
}

// load compiles a module, unless the engine has its code. The engine keeps the slice.
func (e *engine) load(name [32]byte, bytes []byte) error {
	defer func() { e.cache.offered = nil }()
	if _, ok := e.modules[name]; ok {
		return nil
	}
	codeName, parts := separate(name, bytes)
	m := &module{program: e.programs[codeName]}
	if parts != nil {
		if parts.Pages > e.config.maxPages {
			return fmt.Errorf("%w: memory of %d pages, limit %d", ErrCompile, parts.Pages, e.config.maxPages)
		}
		m.initial = &initialState{pages: parts.Pages, data: parts.Data, variables: parts.Variables}
	}
	e.closeUnused(m.program)
	if m.program == nil {
		m.program = &program{source: bytes, high: e.config.maxPages > wasm.MaxSignedPages}
		if parts != nil {
			m.high = parts.Pages > wasm.MaxSignedPages
			m.source, m.reusable = parts.Code()
		}
		if err := e.compile(m.program); err != nil {
			return err
		}
		e.programs[codeName] = m.program
	}
	if m.adapted {
		m.steps = native.NewRunner(e.vectors)
	}
	m.users++
	e.modules[name] = m
	return nil
}

func (e *engine) compile(p *program) (err error) {
	e.closeKept() // the compiler may need its memory
	source := p.source
	if e.config.engine == Wazero {
		source = codeForWazero(source)
	}
	if e.config.engine == Wazero && p.high {
		source, err = wasm.HideHighAddresses(source, link.MaxMemory)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrCompile, err)
		}
	}
	p.adapted = e.vectors != nil && p.reusable && native.IsKnown(p.source)
	if p.adapted {
		source = native.Adapt(source)
	}
	p.compiled, err = e.compiler.compile(source)
	if err != nil && e.cache.offered != nil { // an unusable cache entry must not fail the module
		e.cache.offered = nil
		p.compiled, err = e.compiler.compile(source)
	}
	return err
}

// drop unloads a module. Its program stays until the next load, which is often that of another variant.
func (e *engine) drop(name [32]byte) {
	m, ok := e.modules[name]
	if !ok {
		return
	}
	e.closeKept()
	e.last = instanceKind{}
	delete(e.modules, name)
	m.users--
}

// closeUnused frees the programs that no module has, apart from spared, which may be nil.
func (e *engine) closeUnused(spared *program) {
	for name, p := range e.programs {
		if p.users > 0 || p == spared {
			continue
		}
		delete(e.programs, name)
		p.compiled.close()
		if p.interpreted != nil {
			p.interpreted.close()
		}
	}
}

// codeFor returns the compiled or the interpreted form of a program, as the request specifies.
func (e *engine) codeFor(p *program, r runRequest) (code, error) {
	if !r.interpreter {
		return p.compiled, nil
	}
	if e.interpreter == nil {
		e.interpreter = newInterpreter(e.config)
	}
	if p.interpreted == nil {
		interpreted, err := e.interpreter.compile(p.source)
		if err != nil {
			return nil, err
		}
		p.interpreted = interpreted
	}
	return p.interpreted, nil
}

// A variable is a global of an instance, with its initial value.
type variable struct {
	global counter
	value  uint64
}

// bindState gives a new instance its initial state. It keeps the globals, because every reset sets them again.
func (j *job) bindState(initial *initialState) {
	j.data = initial.data
	for name, value := range initial.variables {
		j.variables = append(j.variables, variable{global: j.instance.global(name).(counter), value: uint64(value)})
	}
	j.writeState()
}

// writeState writes the initial state into an instance whose memory has been cleared.
func (j *job) writeState() {
	memory := j.memory()
	for _, segment := range j.data {
		copy(memory[segment.Address:], segment.Bytes)
	}
	for _, v := range j.variables {
		v.global.Set(v.value)
	}
}
