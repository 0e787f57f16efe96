package memory64

import "github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"

// These names are the interface for the threads of a lowered program, which package link implements.
const (
	// SwitchImport is the name of the function in the module "shardy" with which a program changes its thread.
	SwitchImport = "switch_stack"
	// PreemptibleSection is the name of the custom section that has a bit for each of a program's own functions, from the
	// lowest bit of the first byte. The timer of SwitchImport interrupts only the functions whose bits are set.
	PreemptibleSection = "shardy:preemptible"
)

// IsSwitch reports whether an import is [SwitchImport].
func IsSwitch(i wasmbin.Import) bool { return i.Module == "shardy" && i.Name == SwitchImport }
