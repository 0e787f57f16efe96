package link

import (
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// A pass is one step of linking. Each leaves a valid module, which a test checks.
type pass struct {
	name string
	run  func(*linker)
}

// passes lists the steps in their order. Functions keep their indices until the last one.
var passes = []pass{
	{name: "validate", run: (*linker).validate},
	{name: "find the stack", run: (*linker).findStack},
	{name: "lay out the memory", run: (*linker).layOutMemory},
	{name: "add the host", run: (*linker).addHost},
	{name: "add the stacks", run: (*linker).addStacks},
	{name: "unwind", run: (*linker).unwind},
	{name: "check the stack", run: (*linker).checkStack},
	{name: "pin Go's calls", run: (*linker).pinGoCalls},
	// The returns that unwind has added must also restore the depth.
	{name: "limit the depth", run: (*linker).limitDepth},
	{name: "describe for resuming", run: (*linker).describeResumable},
	{name: "bind to the host", run: (*linker).bindToHost},
}

func (l *linker) link() {
	for _, p := range passes {
		p.run(l)
	}
}

// validate checks the program as it was submitted. It MUST come first, because an invalid program could refer to a
// global, a local or a label that a later pass adds.
func (l *linker) validate() {
	l.calls = l.CallGraph()
	l.refuseImports()
	if _, ok := l.ExportedFunction("_start", wasmbin.Signature{}); !ok {
		wasmbin.Fail(wasm.ErrExports, "the program does not export _start: build a command, not a library")
	}
	l.operandBytes = l.Check()
	l.checkTags()
}
