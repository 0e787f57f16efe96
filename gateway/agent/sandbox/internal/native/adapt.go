package native

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// An adapted module imports one function, of the type (first, end, stack i32) -> i32. See [Runner.Offer].
const (
	ImportModule = "shardy"
	ImportName   = "offer_steps"
)

// These are the hashes of the interpreter's two programs, as admission links and meters them. Before one is changed, this
// package must be brought in line with the interpreter, which the sandbox's FuzzNativeSteps checks. A step that a program lacks
// traps in its trial, and so is never replaced.
const (
	networkCode = "570ec535c3c328632ffdd9f80c8e802af434cb53bbe60a974cd46131277df045"
	decoderCode = "37f830728164a50e7b293d4581d263e85ae6002da40bbb0ff427c89393d6c1c8"
)

const maxCodeBytes = 1 << 20 // A larger module need not be hashed.

// CodeHash returns the hash of all sections of a module but its data, which may hold a plan. Like Adapt, it takes the
// result of wasm.Parts.Code.
func CodeHash(code []byte) string {
	hash := sha256.New()
	for s := range wasmbin.Sections(code) {
		if s.ID == wasmbin.DataSection {
			continue
		}
		if len(s.Data) > maxCodeBytes {
			return ""
		}
		hash.Write(wasmbin.Asm{}.Section(s.ID, s.Data))
	}
	return hex.EncodeToString(hash.Sum(nil))
}

// IsKnown reports whether code is that of the interpreter.
func IsKnown(code []byte) bool {
	hash := CodeHash(code)
	return hash == networkCode || hash == decoderCode
}

// Adapt returns the interpreter with an import in place of its first function, which takes that function's index.
// code MUST be known, or be the result of wasm.MakePortable or wasm.HideHighAddresses for known code.
func Adapt(code []byte) []byte {
	m := wasmbin.Decode(code, wasmbin.Dialect{})
	m.Imports = []wasmbin.Import{{Module: ImportModule, Name: ImportName, Type: m.Functions[0].Type}}
	m.Functions = m.Functions[1:]
	return m.Encode()
}
