package wasm

import "github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"

// interpreterCode is the SHA-256 of the code section of the network interpreter, as rewriter version 7 meters it. It
// stays unchanged and counts as portable, because released workers use their native kernels only for exactly this code.
// wazero's ARM64 code for it has none of the known faults. Do not update the hash: a changed interpreter needs no
// exception.
const interpreterCode = "7b7cf2c802875be7fafd9b481f684019a76a85af502302bbac35d353ce6f9456"

// Portable reports whether a module is free of the code that wazero can miscompile; see workaround.go.
// It reports false for a module that it cannot decode.
func Portable(b []byte) bool {
	_, ok := MakePortable(b, len(b)) // Every replacement is longer than its instruction.
	return ok
}

// MakePortable returns a [Portable] module with the same results, traps and fuel. It also accepts the output of
// [Rewrite] and of [Parts.Code]. If it cannot decode b, or the result would exceed maxBytes, it returns b and false.
func MakePortable(b []byte, maxBytes int) ([]byte, bool) {
	portable, err := wasmbin.Catch(func() []byte {
		m := wasmbin.Decode(b, dialect)
		if len(m.Functions) == 0 {
			return nil
		}
		if wasmbin.HasCode(b, interpreterCode) {
			return b
		}
		spare := maxBytes - len(b)
		m.MaxGrowth = max(spare, 1)
		addWorkarounds(m)
		if m.Growth() == 0 {
			return b
		}
		if out := m.Encode(); m.Growth() <= spare && len(out) <= maxBytes {
			return out
		}
		return nil
	})
	if err != nil || portable == nil {
		return b, false
	}
	return portable, true
}
