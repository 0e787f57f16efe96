// Package wasm validates and meters WebAssembly modules. With its subpackages, it turns a client's program into a
// module for which every machine computes the same output and uses the same fuel. Workers can then be compared by a
// hash of their results.
//
// # The path of a program
//
// link.Prepare takes these steps. A job module, which implements the job interface itself, begins at step 2.
//
//  1. Package link makes a job module of a WASI program. It adds a deterministic WASI host with a file system in
//     memory, limits the stack and the call depth, and lowers exits and exceptions.
//  2. [Lint] checks that the module is deterministic and bounded.
//  3. [Rewrite] adds the fuel counter, and canonicalises NaNs where their bits become observable (canonical.go). It
//     then applies [MakePortable].
//  4. For a long task, package internal/resume makes the module able to stop, return its state, and continue.
//
// Package wasmbin is the one decoder and encoder for all steps. Package framing defines the bytes around a chunk: its
// arguments and files, and the trailer of a segment. Running modules is left to gateway/agent/sandbox, for which
// [Separate] and [Reusable] save compilations and instantiations without changing a result.
//
// # Invariants
//
//   - The same input and options give the same bytes, whose hash is the module's [Name]. Any change of those bytes, or
//     of what is accepted, MUST increment [RewriterVersion].
//   - The result has no imports and a memory of fixed size. Metering and resuming are part of the module, so an engine
//     needs no support for them, and tabs and earlier workers can run it.
//   - A module cannot reach the fuel counter, because it is validated before anything is added to it.
//   - Input is untrusted, and is parsed in the orchestrator's main process. No input may cause a panic, and the time
//     and memory of each analysis are bounded.
//
// Lint does not type-check, so a module must also be compiled by an engine: first the original, then the rewritten one.
// A module with many loops can be within all limits and still take seconds to compile, so engines run under a timeout.
//
// # Faults of wazero
//
// Voting cannot detect a fault of an engine, because all honest workers with that engine agree. wazero 1.12.0 can
// miscompile these instructions, most of them only in functions with many live values (workaround.go):
//
//	CPU     instructions                                 rewritten as
//	ARM64   the four remainders                          a division, a multiplication and a subtraction
//	ARM64   i32.popcnt                                   i64.popcnt
//	x86     copysign, and select of floats or vectors    the instruction between two empty blocks
//	both    complex vector instructions, such as narrow  the same
//
// A module that needs no such change is [Portable]. Admission leaves GPU kernels and the interpreter of models
// unchanged, and also a module that would exceed its size limit. Current sandboxes make every module portable
// themselves, so this matters only for workers of earlier releases.
package wasm
