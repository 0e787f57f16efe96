// Package engines compares the WebAssembly engines that workers use. Its tests admit generated programs and the
// examples, and require the same status, output and fuel from wazero, from wasmtime if the build includes it, from both
// compilers of V8, and from wazero on an emulated ARM64 CPU.
//
// Voting cannot detect a fault of an engine, because all honest workers with that engine agree on the wrong result.
package engines
