package toolchain

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/memory64"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// This file runs the linker, and turns its output into a program for jobs.

// A linked program is the linker's output, which has a 64-bit memory.
type linked struct {
	*wasmbin.Module
	binary  []byte
	removed string // the linker's list of the sections that it has removed
	layout  string // its map
}

// linkProgram links a second time if the first output shows that the later steps need more.
func (t Toolchain) linkProgram(ctx context.Context, r *request, args []string, scratch string) ([]byte, error) {
	l, err := t.runLinker(ctx, args, scratch)
	if err != nil {
		return nil, err
	}
	fmt.Fprint(t.Err, r.licenceNote(l.layout))
	removed := l.removed
	hasThreads := len(threadLocals(removed, l.layout)) > 0 && bytes.Contains(l.binary, []byte(localsMarker))
	var more []string
	if hasThreads { // With this option, the linker crashes on some undefined weak variables.
		more = append(more, "--emit-relocs")
	}
	if len(findStubs(l.Module)) > 0 { // No option keeps only one static function.
		more = append(more, "--no-gc-sections", "--unresolved-symbols=ignore-all")
		more = append(more, "--undefined=fopen", "--undefined=freopen") // Their wrappers are then kept too.
	}
	if len(more) > 0 {
		l, err = t.runLinker(ctx, append(args, more...), scratch)
		if err != nil {
			return nil, err
		}
	}
	demangled, err := t.demangleCallees(ctx, findStubs(l.Module))
	if err != nil {
		return nil, err
	}
	return wasmbin.Catch(func() []byte {
		if hasThreads {
			separateThreadLocals(l, threadLocals(removed, l.layout))
		}
		memory64.Lower(l.Module)
		for _, name := range adaptDirectCalls(l.Module, demangled) {
			fmt.Fprintf(t.Err, "warning: function signature mismatch: a call of %s will trap; declare it correctly\n", name)
		}
		adaptIndirectCalls(l.Module)
		omitZeros(l.Module)
		l.Check() // A test of configure must not accept a program that cannot run.
		return l.Encode()
	})
}

func (t Toolchain) runLinker(ctx context.Context, args []string, scratch string) (linked, error) {
	output := filepath.Join(scratch, "program")
	mapFile := filepath.Join(scratch, "map")
	var removed strings.Builder
	t.Out = &removed
	if err := t.callLinker(ctx, append(args, "--print-gc-sections", "-Map="+mapFile, "-o", output)); err != nil {
		return linked{}, err
	}
	layout, err := written.File(mapFile, maxProgramBytes)
	if err != nil {
		return linked{}, err
	}
	l := linked{removed: removed.String(), layout: string(layout)}
	l.binary, err = written.File(output, maxProgramBytes)
	if err != nil {
		return linked{}, err
	}
	l.Module, err = wasmbin.Catch(func() *wasmbin.Module { return wasmbin.Decode(l.binary, memory64.Dialect) })
	return l, err
}

// mismatchWarning matches a warning of the linker that linkProgram replaces with its own, if the call cannot be adapted.
var mismatchWarning = regexp.MustCompile(`(?m)^\S+ warning: function signature mismatch: .*\n(>>> .*\n)*\n?`)

var errOldObject = errors.New("an object file or a library was compiled for 32 bits, as earlier releases did: " +
	"rebuild it from a clean tree, for example after `make clean`, and run configure or CMake again")

func (t Toolchain) callLinker(ctx context.Context, args []string) error {
	var messages strings.Builder
	to := t.Err
	t.Err = &messages
	failure := t.run(ctx, "wasm-ld", args...)
	_, err := io.WriteString(to, mismatchWarning.ReplaceAllString(messages.String(), ""))
	if failure != nil && strings.Contains(messages.String(), "wasm32 object file") {
		return errOldObject
	}
	return errors.Join(failure, err)
}
