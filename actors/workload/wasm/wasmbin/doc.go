// Package wasmbin decodes, checks, edits and encodes WebAssembly binaries. It knows WebAssembly 2.0 and both encodings
// of exceptions, but no rule for jobs. It also recognises the extensions that admission refuses (feature.go).
//
// [Decode] reads all sections, and leaves the bodies of functions as bytes. [Module.Code] reads the instructions of a
// body, a [Checker] follows the types of their operands, and an [Editor] replaces some of them. Code that no pass
// changes thus keeps its encoding, and a large module needs little more memory than its own size.
//
// Input is untrusted. Time and memory are linear in its size. A function that meets bad input panics with an [*Error],
// because nearly every step of every pass can fail. Callers MUST recover it with [Catch] or [Try].
//
// This package is not offered to other programs, and may change in any release.
package wasmbin
