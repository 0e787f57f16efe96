package link

import (
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/memory64"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// maxUnsupported bounds the number of distinct imports that fail at run time, each of which adds a
// text to the image.
const maxUnsupported = 1000

// explainUnsupported returns the text that a failure report shows after a call to an import that
// the WASI host does not implement.
func explainUnsupported(name string) string {
	reason := "a job does not support this call"
	switch {
	case strings.HasPrefix(name, "sock_"):
		reason = "a job has no network access"
	case name == "path_link", name == "path_symlink":
		reason = "a job's file system has no links"
	}
	return fmt.Sprintf("%.40s failed: %s", name, reason)
}

// isOwnImport reports whether the linker implements an import, and not the host.
func isOwnImport(i wasmbin.Import) bool { return isDepthQuery(i) || memory64.IsSwitch(i) }

// refuseImports fails on the first import that is neither from WASI preview 1 nor the linker's own,
// and names the function that calls it.
func (l *linker) refuseImports() {
	for i, im := range l.Imports {
		switch {
		case isOwnImport(im):
		case im.Module == "wasi" && im.Name == "thread-spawn":
			wasmbin.Fail(wasm.ErrThreads, "%s: %s", l.describeImport(uint32(i)), wasmbin.FeatureThreads)
		case im.Module == "gojs" || im.Module == "go":
			wasmbin.Fail(ErrImport, "the program is built for a browser (it imports %s %s): build it with GOOS=wasip1", im.Module, im.Name)
		case im.Module == "wasi_unstable":
			wasmbin.Fail(ErrImport, "the program is built for an early version of WASI: build it for preview 1 (wasip1)")
		case im.Module != "wasi_snapshot_preview1":
			wasmbin.Fail(ErrImport, "%s: only WASI preview 1 imports are available", l.describeImport(uint32(i)))
		}
	}
}

// describeImport describes the use of an import for an error message. It names the nearest caller
// that belongs to the program itself and not to a library.
func (l *linker) describeImport(imported uint32) string {
	importName := l.Imports[imported].Module + " " + l.Imports[imported].Name
	callers := l.calls.Reversed()
	names := l.FunctionNames()
	name := func(f uint32) string {
		if n := names[f]; n != "" {
			return fmt.Sprintf("%.200s", n)
		}
		return fmt.Sprintf("function %d", f)
	}
	// Search the callers breadth-first, skipping library wrappers: names that start with an
	// underscore and, in Go, the standard library.
	seen := map[uint32]bool{imported: true}
	first, library := "", ""
	for pending := []uint32{imported}; len(pending) > 0; pending = pending[1:] {
		for _, c := range callers[pending[0]] {
			if seen[c] || int(c) >= l.FunctionCount() { // Indirect calls would lead to unrelated functions.
				continue
			}
			seen[c] = true
			if first == "" {
				first = name(c)
			}
			if library == "" && l.isGo && !strings.HasPrefix(names[c], "syscall.") && !strings.HasPrefix(names[c], "internal/") {
				library = names[c]
			}
			switch own := isProgramFunction(names[c]); {
			// Outside Go, the name may be that of a C library function, so name its caller too, as
			// in "serve calls pthread_create (wasi thread-spawn)".
			case own && !l.isGo && len(callers[c]) > 0 && names[callers[c][0]] != "":
				return fmt.Sprintf("%s calls %s (%s)", name(callers[c][0]), name(c), importName)
			case own:
				return fmt.Sprintf("%s calls %s", name(c), importName)
			}
			pending = append(pending, c)
		}
	}
	if library != "" {
		first = library
	}
	if first == "" {
		return fmt.Sprintf("the program imports %s", importName)
	}
	return fmt.Sprintf("%s calls %s", first, importName)
}

// isProgramFunction guesses from a function's name whether it belongs to the program and not to the
// runtime or the standard library.
func isProgramFunction(n string) bool {
	if strings.HasPrefix(n, "main.") {
		return true
	}
	path, _, slash := strings.Cut(n, "/")
	// A path that starts with a domain, as in example.org/module.Function, is outside Go's standard
	// library.
	return n != "" && n[0] != '_' && (!strings.Contains(n, ".") || slash && strings.Contains(path, "."))
}
