package toolchain

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/written"
)

// This file runs flang. It cannot generate WebAssembly, so it writes an unoptimised listing for AArch64, which adaptFortran
// edits for clang. That target has the sizes of wasm64, passes each complex number as one argument, and lacks real(10).

// flangFlags are options of flang's front end, which is called directly because starting its driver takes as long again.
var flangFlags = []string{
	"-fc1", "-triple", "aarch64-unknown-linux-gnu", "-ffp-contract=off",
	"-mllvm", "-opt-bisect-limit=0", // This is the only way to skip LLVM's optimiser but not flang's own.
	"-mmlir", "-fdynamic-heap-array", // As with gfortran, automatic arrays are not limited by the stack.
}

// compileFortran is compileOne for a Fortran file.
func (t Toolchain) compileFortran(ctx context.Context, r *request, source input, output string) error {
	o, err := translateFortranOptions(r.flags, source)
	if err != nil {
		return err
	}
	for _, option := range o.ignored {
		fmt.Fprintf(t.Err, "warning: %s has no effect, because flang has no such checks\n", option)
	}
	return t.withHeaders(ctx, r, source, nil, func(attempt Toolchain, used []builtLibrary, _ *bytes.Buffer) error {
		args := slices.Concat(flangFlags, o.flang)
		for _, l := range used {
			args = append(args, "-I", filepath.Join(l.dir, "include"))
		}
		return attempt.translateFortran(ctx, r, source, output, o, args)
	})
}

// translateFortran runs flang with the given arguments, and then clang if the request needs an object.
func (t Toolchain) translateFortran(ctx context.Context, r *request, source input, output string, o fortranOptions, args []string) error {
	switch {
	case slices.Contains(r.flags, "-E"):
		return t.runFlang(ctx, append(args, "-E", "-o", cmp.Or(output, "-"), "-x", "f95-cpp-input", source.word))
	case r.goal == text:
		return t.runFlang(ctx, append(args, "-fsyntax-only", "-x", "f95-cpp-input", source.word))
	}
	view := func(options ...string) (string, error) {
		return t.readFlang(ctx, slices.Concat(args, []string{"-w"}, options), source)
	}
	// This is the scanner's result, which has a statement on each line.
	scanned, err := view("-E", "-fno-reformat")
	if err != nil {
		return err
	}
	if err := refuseMisreadLiterals(scanned, args, source); err != nil {
		return err
	}
	listing, err := t.readFlang(ctx, append(args, "-emit-llvm"), source)
	if err != nil {
		return err
	}
	edited, err := checkAndAdapt(view, scanned, listing, o)
	if err != nil {
		return fmt.Errorf("%s: %w", source.word, err)
	}
	action := "-c"
	if r.goal == assembly {
		action = "-S"
	}
	level := []string{o.optimisation}
	if o.optimisation == "-O0" { // See isUnoptimised. flang does not mark its functions.
		level = []string{"-O1", "-Xclang", "-disable-llvm-passes"}
	}
	return t.compileListing(ctx, edited, append(level, action, "-o", cmp.Or(output, r.outputName(source)))...)
}

// A fortranView returns what flang writes for one file with the given options, without repeating its warnings.
type fortranView func(options ...string) (string, error)

// checkAndAdapt returns the listing for clang, unless that would differ from gfortran's code.
func checkAndAdapt(view fortranView, scanned, listing string, o fortranOptions) (string, error) {
	listing, err := resolveIntrinsics(view, scanned, listing, o)
	if err != nil {
		return "", err
	}
	edited, err := adaptFortran(listing, o)
	if err == nil && mayReturnWrappedScalar(listing) {
		err = refuseWrappedScalars(view)
	}
	return edited, err
}

// readFlang returns what flang writes for a file.
func (t Toolchain) readFlang(ctx context.Context, args []string, source input) (string, error) {
	if piped, ok := t.In.(io.Seeker); ok { // withHeaders has kept the standard input, which flang reads several times.
		if _, err := piped.Seek(0, io.SeekStart); err != nil {
			return "", err
		}
	}
	var listing strings.Builder
	t.Out = &listing
	err := t.runFlang(ctx, append(args, "-o", "-", "-x", "f95-cpp-input", source.word))
	return listing.String(), err
}

// compileListing compiles a listing that does not come from clang.
func (t Toolchain) compileListing(ctx context.Context, listing string, args ...string) error {
	t.In = strings.NewReader(listing)
	return t.run(ctx, "clang", slices.Concat(commonFlags, threadFlags, args, []string{"-Wno-override-module", "-x", "ir", "-"})...)
}

// withFortranRuntime adds the runtime to the linker's inputs if one of them contains Fortran. Build systems would learn of
// it from gfortran's own link, which has no counterpart here.
func withFortranRuntime(inputs []string) []string {
	hasFortran := func(in string) bool {
		if name, ok := strings.CutPrefix(in, "-l"); ok {
			in = findLibrary(name, inputs, exists)
		}
		if in == "" || in[0] == '-' {
			return false
		}
		content, _ := written.File(in, maxProgramBytes) // The linker reports a file that cannot be read.
		return bytes.Contains(content, []byte(fortranSection))
	}
	if !slices.ContainsFunc(inputs, hasFortran) {
		return inputs
	}
	// The runtime has the functions of real(16).
	return append(slices.DeleteFunc(slices.Clone(inputs), func(in string) bool { return in == "-lquadmath" }), "-lgfortran")
}
