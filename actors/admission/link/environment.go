package link

import (
	"encoding/binary"
	"slices"

	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/actors/x/wasmbin"
)

// clockSection is the name of a snapshot's custom section that holds environment.elapsed, in 8 bytes.
const clockSection = "shardy:clock"

// Flags of the image in addition to those of the settings. host/host.h explains them.
const (
	flagBatched     = 4
	flagInitialiser = 8
)

// An environment holds the properties of the WASI host that follow from the program and not from its settings.
type environment struct {
	flags        uint32
	readOnlyRoot bool   // the program does not use / as its working directory
	elapsed      uint64 // nanoseconds that had passed when the program's initialiser last read a clock
}

func (l *linker) environment() environment {
	e := environment{readOnlyRoot: l.frozen}
	if l.isPythonRuntime() {
		// Python works in /tmp/site. A path elsewhere is meant for the user's machine, so writing to it must fail.
		e.readOnlyRoot = true
		e.flags |= flagBatched
	}
	if l.initialising {
		e.flags |= flagInitialiser
	}
	if clock := l.CustomData(clockSection); clock != nil {
		if len(clock) != 8 {
			wasmbin.Fail(wasm.ErrMalformed, "the section %s has %d bytes instead of 8", clockSection, len(clock))
		}
		e.elapsed = binary.LittleEndian.Uint64(clock)
	}
	return e
}

// isPythonRuntime recognises the Python runtime of every release. Registered runtimes are linked again whenever a job
// needs other settings, and the early ones carry no mark of their own.
func (l *linker) isPythonRuntime() bool {
	isLibrary := func(f File) bool { return f.Name == "lib.zip" }
	return slices.ContainsFunc(l.Imports, isDepthQuery) && slices.ContainsFunc(l.settings.Files, isLibrary)
}
