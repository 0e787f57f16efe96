// Package miscompile identifies the ARM64 workers of earlier releases, which compute wrong remainders. They are honest,
// so they are not punished. They receive only the modules that wasm.Portable accepts.
package miscompile

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

const affectedArch = "arm64"

// Affects reports whether a worker may miscompile a module that is not portable. Earlier releases report wazero even
// if they use wasmtime.
func Affects(p *eventv1.Profile) bool {
	return p.GetArch() == affectedArch && (p.GetEngine() == "wazero" || p.GetEngine() == "wazero/1.12.0")
}

// Engine returns the engine in the profile of a worker of this release, whose sandbox makes modules portable itself.
func Engine(arch string) string {
	if arch == affectedArch {
		return "wazero+portable"
	}
	return "wazero"
}
