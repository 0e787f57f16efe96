package link

import (
	_ "embed"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// Released workers use their native kernels only if the network interpreter's linked and metered code has the hash that
// they know. That one program is therefore linked as rewriter version 7 did it: with that version's host, which reads
// the present image too, without checks of the stack, and with its way of counting calls and fuel.

// interpreterCode is the SHA-256 of the interpreter's code section. Do not update it: a changed interpreter needs no
// exception.
const interpreterCode = "f7ec57363e44ed3979d35d4fccc155859642398a3dd2766800ab488916176a68"

// version7Host was compiled from the directory host of release f60fa808.
//
//go:embed host/version7.wasm
var version7Host []byte

func isInterpreter(program []byte) bool { return wasmbin.HasCode(program, interpreterCode) }
