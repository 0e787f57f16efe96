package version

import (
	"regexp"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file identifies the workers of earlier releases, whose engine computes some instructions wrongly. They
// are honest, so they are not punished. They receive only the modules that wasm.Portable accepts.

// PortableEngine is the engine in the profile of a worker whose sandbox makes modules portable itself.
const PortableEngine = "wazero+portable"

// Some x86 releases have such a sandbox, but do not report Engine. They are recognised by the time of their commit,
// which a Go pseudo-version contains.
const portableSince = "20261231000010"

var pseudoVersion = regexp.MustCompile(`^shardy/v.*[-.](\d{14})-[0-9a-f]{12}`)

// Miscompiles reports whether a worker may miscompile a module that is not portable. Earlier releases report wazero even
// if they use wasmtime.
func Miscompiles(p *eventv1.Profile) bool {
	compiles := p.GetArch() == "arm64" || p.GetArch() == "amd64" // On other CPUs, wazero interprets.
	if !compiles || p.GetEngine() != "wazero" && p.GetEngine() != "wazero/1.12.0" {
		return false
	}
	version := pseudoVersion.FindStringSubmatch(p.GetAgent())
	return version == nil || version[1] < portableSince
}
