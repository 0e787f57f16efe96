package link

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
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
	flags     uint32
	directory string // the writable working directory, or "" if the host provides none
	elapsed   uint64 // nanoseconds that had passed when the program's initialiser last read a clock
}

// directoryExport marks a program that enters /work when it starts, as those of `shardy cc` do. WASI has no working
// directory, so every other program is in /, where some names are taken.
const directoryExport = "shardy_enter_directory"

// WorkingDirectory returns the directory in which a program starts: "/work" or "/".
func WorkingDirectory(program []byte) string {
	path, _ := wasmbin.Catch(func() string { return parse(program).workingDirectory() })
	return cmp.Or(path, "/")
}

func (m module) workingDirectory() string {
	if _, ok := m.Export(directoryExport); ok {
		return "/work"
	}
	return "/"
}

// OpensFiles reports whether a program is known to have code that opens files. Go's runtime always has, so the result
// for a Go program is false.
func OpensFiles(program []byte) bool {
	yes, _ := wasmbin.Catch(func() bool {
		m := parse(program)
		return !m.isGo && slices.ContainsFunc(m.Imports, func(i wasmbin.Import) bool { return i.Name == "path_open" })
	})
	return yes
}

func (l *linker) environment() (e environment) {
	switch {
	case l.isPythonRuntime():
		// Python works in /tmp/site. A path elsewhere is meant for the user's machine, so writing to it must fail.
		e.flags |= flagBatched
	case !l.frozen:
		e.directory = l.workingDirectory()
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
