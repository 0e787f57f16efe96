package toolchain

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/memory64"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// This file runs the linker, and turns its output into a program for jobs.

// A linked program is the linker's output, which has a 64-bit memory.
type linked struct {
	*wasmbin.Module
	layout string // the linker's map
}

// linkProgram links a second time if the first output shows that the later steps need more.
func (t Toolchain) linkProgram(ctx context.Context, r *request, root string, inputs []string, scratch string) ([]byte, error) {
	args := r.linkerArgs(root, inputs)
	l, err := t.runLinker(ctx, args, scratch)
	if err != nil {
		return nil, err
	}
	fmt.Fprint(t.Err, r.licenceNote(l.layout))
	keeping, exported := keepCallees(l.Module)
	if slices.Contains(keeping, ignoreUndefined) { // Only the other functions may lack what they refer to.
		if _, err := t.runLinker(ctx, slices.Concat(args, exportCallees(findStubs(l.Module))), scratch); err != nil {
			return nil, err
		}
	}
	first, last, err := t.compileCommons(ctx, string(l.CustomData(commonsSection)), scratch)
	if err != nil {
		return nil, err
	}
	if again := slices.Concat(first, args, keeping, last); len(again) > len(args) {
		l, err = t.runLinker(ctx, again, scratch)
		if err != nil {
			return nil, err
		}
	}
	demangled, err := t.demangleCallees(ctx, findStubs(l.Module))
	if err != nil {
		return nil, err
	}
	return wasmbin.Catch(func() []byte {
		prepareThreads(l, filepath.Join(libraryDirectory(root), "libc.a"))
		l.DeleteExports(exported...)
		l.Custom = slices.DeleteFunc(l.Custom, func(c wasmbin.Custom) bool { return c.Name == commonsSection || c.Name == fortranSection })
		memory64.Lower(l.Module)
		for _, name := range adaptDirectCalls(l.Module, demangled) {
			fmt.Fprintf(t.Err, "warning: function signature mismatch: a call of %s will trap; declare it correctly\n", name)
		}
		adaptIndirectCalls(l.Module)
		omitZeros(l.Module)
		shortenRuntimeNames(l.Module)
		l.Check() // A test of configure must not accept a program that cannot run.
		return l.Encode()
	})
}

// compileCommons returns the objects, if any, that give the common variables their largest sizes; see resizeCommons.
func (t Toolchain) compileCommons(ctx context.Context, section, scratch string) (first, last []string, err error) {
	compile := func(listing, name string) ([]string, error) {
		if listing == "" {
			return nil, nil
		}
		object := filepath.Join(scratch, name)
		return []string{object}, t.compileListing(ctx, listing, "-c", "-o", object)
	}
	firstListing, lastListing := resizeCommons(section)
	first, firstErr := compile(firstListing, "first.o")
	last, lastErr := compile(lastListing, "last.o")
	return first, last, errors.Join(firstErr, lastErr)
}

func (t Toolchain) runLinker(ctx context.Context, args []string, scratch string) (linked, error) {
	output := filepath.Join(scratch, "program")
	mapFile := filepath.Join(scratch, "map")
	if err := t.callLinker(ctx, append(args, "-Map="+mapFile, "-o", output)); err != nil {
		return linked{}, err
	}
	layout, err := written.File(mapFile, maxProgramBytes)
	if err != nil {
		return linked{}, err
	}
	binary, err := written.File(output, maxProgramBytes)
	if err != nil {
		return linked{}, err
	}
	m, err := wasmbin.Catch(func() *wasmbin.Module { return wasmbin.Decode(binary, memory64.Dialect) })
	return linked{Module: m, layout: string(layout)}, err
}

// takeAddress returns the address of an exported variable, and removes the export.
func takeAddress(m *wasmbin.Module, name string) (uint32, bool) {
	export, ok := m.Export(name)
	if !ok {
		return 0, false
	}
	m.DeleteExports(name)
	return addressIn(m.Globals[export.Index]), true
}

// addressIn returns the initial value of a 64-bit global.
func addressIn(g wasmbin.Global) uint32 { return uint32((&wasmbin.Reader{Data: g.Init, At: 1}).I64()) }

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
