package toolchain

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// A call in WebAssembly traps unless it has the exact type of its function. On x86-64, an int, a long and a pointer share
// one register, and old C mixes them freely: it passes 0 to an undeclared function that takes a pointer, or starts a thread
// in a function that takes an int. This file converts such integers, in a program that has been lowered.

// stubName matches the function that takes the place of a direct call with the wrong type. The groups are the callee's name
// in the form of link-time optimisation, the mark of such a stub that traps, and the name in the form of the linker, whose
// stubs always trap.
var stubName = regexp.MustCompile(`^(?:\.L(.+)_bitcast(_invalid)?[.\d]*|signature_mismatch:(.+))$`)

// A stub is such a function that needs other code.
type stub struct {
	index    uint32
	callee   string
	variadic bool
	exact    bool // See exactSection.
	isGlobal bool // The callee is in another object.
}

// listedFunctions returns the names in some custom sections.
func listedFunctions(m *wasmbin.Module, sections ...string) map[string]bool {
	names := map[string]bool{}
	for _, section := range sections {
		for name := range strings.FieldsSeq(string(m.CustomData(section))) {
			names[name] = true
		}
	}
	return names
}

// findStubs returns the stubs that trap, those that may shift arguments, and those that pack variadic ones without padding.
func findStubs(m *wasmbin.Module) (stubs []stub) {
	variadic := listedFunctions(m, variadicSection)
	exact := listedFunctions(m, exactSection)
	for index, name := range m.FunctionNames() {
		match := stubName.FindStringSubmatch(name)
		if match == nil {
			continue
		}
		s := stub{index: index, callee: match[1] + match[3], isGlobal: match[3] != ""}
		s.variadic = variadic[s.callee]
		s.exact = exact[s.callee]
		if s.variadic || s.exact || match[2] != "" || match[3] != "" {
			stubs = append(stubs, s)
		}
	}
	return stubs
}

// demangleCallees returns the names that the linker has given to the stubs' functions of C++, by their symbols.
func (t Toolchain) demangleCallees(ctx context.Context, stubs []stub) (map[string]string, error) {
	names := map[string]string{}
	for _, s := range stubs {
		if !strings.HasPrefix(s.callee, "_Z") || names[s.callee] != "" {
			continue
		}
		var name strings.Builder
		t.Out = &name
		if err := t.run(ctx, "llvm-cxxfilt", s.callee); err != nil {
			return nil, err
		}
		names[s.callee] = strings.TrimSpace(name.String())
	}
	return names, nil
}

const ignoreUndefined = "--unresolved-symbols=ignore-all"

func exportCallees(stubs []stub) (options []string) {
	for _, s := range stubs {
		options = append(options, "--export-if-defined="+s.callee)
	}
	slices.Sort(options)
	return options
}

// keepCallees returns the options with which the linker keeps the functions of the stubs, and the exports that those add.
func keepCallees(m *wasmbin.Module) (options, exported []string) {
	for _, s := range findStubs(m) {
		if !s.isGlobal { // No option keeps only one static function. The wrappers of the named functions are kept too.
			options = []string{"--no-gc-sections", ignoreUndefined}
			for _, name := range wrappedFunctions {
				options = append(options, "--undefined="+name)
			}
			return options, nil
		}
		if _, ok := m.Export(s.callee); !ok {
			exported = append(exported, s.callee)
		}
	}
	return exportCallees(findStubs(m)), exported
}

// adaptDirectCalls makes the stubs call their functions, which the linker must have kept although nothing refers to them. It
// returns the names of the functions of which a call traps.
func adaptDirectCalls(m *wasmbin.Module, demangled map[string]string) (trapping []string) {
	byName := map[string][]uint32{}
	for index, name := range m.FunctionNames() {
		byName[name] = append(byName[name], index)
	}
	for _, s := range findStubs(m) {
		s.callee = cmp.Or(demangled[s.callee], s.callee)
		code, ok := s.code(m, byName[s.callee])
		if !ok {
			trapping = append(trapping, s.callee)
			code = wasmbin.Asm{op.Unreachable}
		}
		m.Functions[int(s.index)-len(m.Imports)].Body = code.Body()
	}
	slices.Sort(trapping)
	return slices.Compact(trapping)
}

// code reports false if the call cannot be adapted, or if a static function makes the callee's name ambiguous.
func (s stub) code(m *wasmbin.Module, candidates []uint32) (wasmbin.Asm, bool) {
	if len(candidates) != 1 {
		return nil, false
	}
	caller, callee := m.SignatureOf(s.index), m.SignatureOf(candidates[0])
	if s.exact && (caller.Results != callee.Results || len(caller.Params) < len(callee.Params)) {
		return nil, false
	}
	call := wasmbin.Asm{}.Call(candidates[0])
	if s.variadic && callee.Params != "" {
		callee.Params = callee.Params[:len(callee.Params)-1] // The last one is the address of the variadic arguments.
		call = withVariadicArguments(call, caller.Params, len(callee.Params))
	}
	return adapter(caller, callee, call)
}

// withVariadicArguments returns a call that also passes the parameters after the fixed ones, in a new frame of the stack.
func withVariadicArguments(call wasmbin.Asm, params string, fixed int) (b wasmbin.Asm) {
	const stackPointer, slotBytes, stackAlign = 0, 8, 16
	size := uint32(max(len(params)-fixed, 0)*slotBytes+stackAlign) &^ (stackAlign - 1)
	b = b.GetGlobal(stackPointer).I32(size).Op(op.I32Sub).SetGlobal(stackPointer)
	for n := fixed; n < len(params); n++ {
		t := params[n]
		b = b.GetGlobal(stackPointer).Get(uint32(n))
		if t == wasmbin.I32 {
			t = wasmbin.I64
			b = b.Op(op.I64ExtendU)
		}
		b = b.Store(t, uint32(n-fixed)*slotBytes)
	}
	b = b.GetGlobal(stackPointer).Op(op.I64ExtendU).Op(call...)
	return b.GetGlobal(stackPointer).I32(size).Op(op.I32Add).SetGlobal(stackPointer)
}

// adapter returns the code of a function with the caller's type, which passes its parameters to a call of the callee's type.
// Surplus values are dropped, and missing ones are zero. It reports false if an integer meets a float.
func adapter(caller, callee wasmbin.Signature, call wasmbin.Asm) (b wasmbin.Asm, ok bool) {
	ok = len(caller.Results) <= 1 && len(callee.Results) <= 1
	convert := func(from, to byte) {
		switch {
		case from == wasmbin.I32 && to == wasmbin.I64:
			b = b.Op(op.I64ExtendU) // x86-64 clears the upper half of a register with the lower one.
		case from == wasmbin.I64 && to == wasmbin.I32:
			b = b.Op(op.I32Wrap)
		case from != to:
			ok = false
		}
	}
	for n, t := range []byte(callee.Params) {
		if n >= len(caller.Params) {
			b = b.Zero(t)
			continue
		}
		b = b.Get(uint32(n))
		convert(caller.Params[n], t)
	}
	b = b.Op(call...)
	switch {
	case caller.Results == callee.Results:
	case caller.Results == "":
		b = b.Op(op.Drop)
	case caller.Results == wasmbin.Types(wasmbin.F64) && callee.Results == wasmbin.Types(wasmbin.F32):
		b = b.Op(op.F64Promote) // Implicit typing makes gfortran's rand a double for flang.
	case callee.Results == "":
		b = b.Zero(caller.Results[0])
	default:
		convert(callee.Results[0], caller.Results[0])
	}
	return b, ok
}
