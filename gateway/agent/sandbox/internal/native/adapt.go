package native

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"iter"
	"slices"
)

// An adapted module imports one function, of the type (first, end, stack i32) -> i32. See [Runner.Offer].
const (
	ImportModule = "shardy"
	ImportName   = "offer_steps"
)

// knownCode is the hash of the interpreter's code, as admission links and meters it. Before it is changed, this package
// must be brought in line with the interpreter, which the sandbox's FuzzNativeSteps checks.
const knownCode = "570ec535c3c328632ffdd9f80c8e802af434cb53bbe60a974cd46131277df045"

const (
	headerBytes  = 8
	maxCodeBytes = 1 << 20 // A larger module need not be hashed.

	importSection   = 2
	functionSection = 3
	codeSection     = 10
	dataSection     = 11
)

// CodeHash returns the hash of all sections of a module but its data, which may hold a plan. Like Adapt, it takes the
// result of wasm.Parts.Code.
func CodeHash(code []byte) string {
	hash := sha256.New()
	for id, body := range sections(code) {
		if id == dataSection {
			continue
		}
		if len(body) > maxCodeBytes {
			return ""
		}
		hash.Write(appendSection(nil, id, body))
	}
	return hex.EncodeToString(hash.Sum(nil))
}

// IsKnown reports whether code is that of the interpreter.
func IsKnown(code []byte) bool { return CodeHash(code) == knownCode }

// Adapt returns the interpreter with an import in place of its first function, which takes that function's index.
// code MUST be known, or be the result of wasm.MakePortable for known code.
func Adapt(code []byte) []byte {
	out := slices.Clone(code[:headerBytes])
	for id, body := range sections(code) {
		if id == functionSection || id == codeSection {
			count, rest := number(body)
			head, rest := number(rest) // the function's type, or the size of its body
			if id == functionSection {
				names := appendSized(appendSized([]byte{1}, []byte(ImportModule)), []byte(ImportName))
				out = appendSection(out, importSection, binary.AppendUvarint(append(names, 0), head))
			} else {
				rest = rest[head:]
			}
			body = append(binary.AppendUvarint(nil, count-1), rest...)
		}
		out = appendSection(out, id, body)
	}
	return out
}

// sections yields the sections of a module that package wasm has encoded.
func sections(module []byte) iter.Seq2[byte, []byte] {
	return func(yield func(byte, []byte) bool) {
		for rest := module[headerBytes:]; len(rest) > 0; {
			size, body := number(rest[1:])
			if !yield(rest[0], body[:size]) {
				return
			}
			rest = body[size:]
		}
	}
}

func number(b []byte) (uint64, []byte) {
	n, size := binary.Uvarint(b)
	return n, b[size:]
}

func appendSized(b, data []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(data))), data...)
}

func appendSection(b []byte, id byte, body []byte) []byte { return appendSized(append(b, id), body) }
