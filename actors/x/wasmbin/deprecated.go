// Package wasmbin keeps the former path of the types that offered packages expose.
//
// Deprecated: The types are in actors/workload/wasm/wasmbin.
package wasmbin

import "github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"

// Module is [wasmbin.Module].
type Module = wasmbin.Module
