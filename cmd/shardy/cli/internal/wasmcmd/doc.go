// Package wasmcmd implements the commands that work with programs on the local machine, without an orchestrator. cc,
// c++ and build compile them with package toolchain. wasm and gpu validate, run and benchmark WebAssembly modules and
// GPU kernels.
package wasmcmd
