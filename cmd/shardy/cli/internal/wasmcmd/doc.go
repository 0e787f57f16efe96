// Package wasmcmd implements the wasm and gpu commands, which validate, run and benchmark WebAssembly modules and GPU
// kernels on the local machine, without an orchestrator.
package wasmcmd
