package toolchain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/written"
)

const target = "--target=wasm64-wasi"

// maxProgramBytes limits the size of a linked program that is read back.
const maxProgramBytes = 1 << 30

// maxDeferredListingBytes limits the files whose code the linker generates. LLVM needs quadratic time for the huge functions of
// generated sources, and a build would spend it again in each link.
const maxDeferredListingBytes = 32 << 20

var commonFlags = []string{
	target, "-msimd128", "-mnontrapping-fptoint", "-msign-ext",
	"-fwasm-exceptions", "-mllvm", "-wasm-enable-sjlj",
	"-D__unix__", "-D__unix", "-D__shardy__",
	"-Qunused-arguments", "-Wno-unknown-warning-option", "-Wno-ignored-optimization-argument",
	"-Werror=shift-count-overflow", // GCC gives 1 << 40 the value 0, and clang gives it none.
}

// cFlags accept the old C that GCC accepted until version 14.
var cFlags = []string{
	"-Wno-error=implicit-function-declaration", "-Wno-error=implicit-int", "-Wno-error=int-conversion",
	"-Wno-error=incompatible-function-pointer-types", "-Wno-error=return-type", "-Wno-deprecated-non-prototype",
}

// cxxFlags accept what GCC and its library still do.
var cxxFlags = []string{
	"-Wno-register", "-Wno-error=c++11-narrowing", "-Wno-reserved-user-defined-literal", "-fno-strict-return",
	"-Wno-error=dynamic-exception-spec", "-Wno-vla-cxx-extension",
	"-D_LIBCPP_ENABLE_CXX17_REMOVED_AUTO_PTR", "-D_LIBCPP_ENABLE_CXX17_REMOVED_BINDERS",
	"-D_LIBCPP_ENABLE_CXX17_REMOVED_RANDOM_SHUFFLE", "-D_LIBCPP_ENABLE_CXX17_REMOVED_UNARY_BINARY_FUNCTION",
}

// compilerArgs returns the options with which clang compiles one source file.
func (r *request) compilerArgs(root string, source input) []string {
	include := filepath.Join(root, "include")
	args := slices.Concat(commonFlags, threadFlags, sseMacros[:2], []string{"--sysroot=" + root})
	if source.language.isCXX() {
		args = append(args, cxxFlags...)
		args = append(args, "-stdlib++-isystem", filepath.Join(include, "c++", "v1"))
	} else {
		args = append(args, cFlags...)
	}
	// In WebAssembly, a call traps unless it has the exact type of the function. Old C often declares functions wrongly
	// or not at all, and the linker can adapt such calls only in bitcode.
	if source.language == C && r.goal < assembly {
		args = append(args, "-flto")
	}
	args = append(args, withoutFortranOptions(r.flags)...)
	if r.common && source.language == C && r.goal < assembly {
		args = append(args, "-fcommon")
	}
	return append(args, "-isystem", filepath.Join(include, "x86"))
}

// Compile runs a command line of gcc, g++ or gfortran.
func (t Toolchain) Compile(ctx context.Context, command Language, args []string) error {
	args, err := expandResponseFiles(args)
	if err != nil {
		return err
	}
	r, err := parse(command, args)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(r.flags, func(flag string) bool { return strings.HasPrefix(flag, printLibraryFlag) }); i >= 0 {
		return t.printLibrary(ctx, &r, strings.TrimPrefix(r.flags[i], printLibraryFlag))
	}
	printSysroot := slices.Contains(r.flags, "-print-sysroot")
	if !r.hasFiles && !printSysroot { // This is a query such as --version.
		return t.query(ctx, command, r.flags)
	}
	root, err := t.sysroot(ctx)
	switch {
	case err != nil:
		return err
	case printSysroot:
		_, err = fmt.Fprintln(t.Out, root)
		return err
	case r.goal >= object:
		return t.compileEach(ctx, &r, root, command)
	}
	return t.compileAndLink(ctx, &r, root)
}

func (t Toolchain) query(ctx context.Context, command Language, flags []string) error {
	if command.isFortran() {
		return t.run(ctx, flang, withoutFortranOptions(flags)...)
	}
	return t.run(ctx, "clang", append(flags, target)...)
}

func (t Toolchain) compileEach(ctx context.Context, r *request, root string, command Language) error {
	sources := slices.DeleteFunc(slices.Clone(r.inputs), func(in input) bool { return in.language == "" })
	switch {
	case len(sources) == 0:
		return fmt.Errorf("no argument is a source file: write -x %s before a file with an unusual name", command)
	case len(sources) > 1 && r.output != "":
		return errors.New("-o names one output, but there are several source files and nothing is linked")
	}
	for _, source := range sources {
		if err := t.compileOne(ctx, r, root, source, r.output); err != nil {
			return err
		}
	}
	return nil
}

func objectName(source string) string {
	return strings.TrimSuffix(filepath.Base(source), filepath.Ext(source)) + ".o"
}

// outputName returns the name of a file's output if the command line has none.
func (r *request) outputName(source input) string {
	if r.goal == assembly {
		return strings.TrimSuffix(objectName(source.word), ".o") + ".s"
	}
	return objectName(source.word)
}

// compileOne compiles a file in two steps, between which it edits the listing; see adaptListing.
func (t Toolchain) compileOne(ctx context.Context, r *request, root string, source input, output string) error {
	if source.language.isFortran() {
		return t.compileFortran(ctx, r, source, output)
	}
	args := append(r.compilerArgs(root, source), "-c")
	file := []string{"-x", string(source.language), source.word}
	if r.goal == text || !source.language.hasListing() {
		if output != "" {
			args = append(args, "-o", output)
		}
		return t.preprocess(ctx, r, source, append(args, file...))
	}
	output = cmp.Or(output, r.outputName(source))
	args = append(args, "-o", output)
	listing, err := t.writeListing(ctx, r, source, slices.Concat(args, listingFlags, file), output)
	if errors.Is(err, errAssembly) || source.isEditable() && listsAssembly(listing) {
		listing, err = t.listWithoutCPUQueries(ctx, r, source, args, output)
	}
	if err != nil {
		return err
	}
	if isUnoptimised(r.flags) {
		args = append(args, "-O1")
	}
	if len(listing) > maxDeferredListingBytes {
		args = append(args, "-fno-lto")
	}
	t.In = strings.NewReader(adaptListing(listing))
	return t.run(ctx, "clang", append(args, "-Wno-override-module", "-x", "ir", "-")...)
}

// isUnoptimised reports whether options select -O0. The listing then marks each function as not to be optimised, and a higher
// level affects only the generation of code. At -O0, that gives every value its own local, so engines run out of memory.
func isUnoptimised(flags []string) bool {
	for _, flag := range slices.Backward(flags) {
		if strings.HasPrefix(flag, "-O") {
			return flag == "-O0"
		}
	}
	return true
}

// listWithoutCPUQueries preprocesses a source file, edits it, and returns the listing of the result.
func (t Toolchain) listWithoutCPUQueries(ctx context.Context, r *request, source input, args []string, output string) (string, error) {
	text, err := t.writeListing(ctx, r, source, slices.Concat(args, []string{"-E", "-x", string(source.language), source.word}), output)
	if err != nil {
		return "", err
	}
	t.In = strings.NewReader(withoutCPUQueries(text))
	edited := input{word: "-", language: preprocessed[source.language]}
	return t.writeListing(ctx, r, edited, slices.Concat(args, listingFlags, []string{"-x", string(edited.language), "-"}), output)
}

// preprocessed gives the language of the preprocessor's output.
var preprocessed = map[Language]Language{C: "cpp-output", CXX: "c++-cpp-output"}

// writeListing runs clang, and returns its output. That goes to the object's own file, because -MD derives its names from it.
func (t Toolchain) writeListing(ctx context.Context, r *request, source input, args []string, output string) (string, error) {
	var printed strings.Builder
	if output == "-" {
		t.Out = &printed
	}
	err := t.preprocess(ctx, r, source, args)
	if output == "-" {
		return printed.String(), err
	}
	var listing []byte
	if err == nil {
		listing, err = written.File(output, maxProgramBytes)
	}
	return string(listing), cmp.Or(err, removeOutput(output)) // make would take the listing for a finished object.
}

func (t Toolchain) compileAndLink(ctx context.Context, r *request, root string) error {
	scratch, err := os.MkdirTemp("", "shardy-cc-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	var inputs []string
	for i, in := range r.inputs {
		switch {
		case in.language == "":
			inputs = append(inputs, in.word)
		case r.output != "" && filepath.Clean(in.word) == filepath.Clean(r.output):
			return fmt.Errorf("-o %s would overwrite a source file", r.output)
		case strings.HasSuffix(string(in.language), "-header"): // Makefiles pass all prerequisites, which GCC allows.
		default:
			compiled := filepath.Join(scratch, fmt.Sprint(i, "-", objectName(in.word)))
			if err := t.compileOne(ctx, r, root, in, compiled); err != nil {
				return err
			}
			inputs = append(inputs, compiled)
		}
	}
	return t.link(ctx, r, root, inputs, scratch)
}

// CompileFile compiles a program that consists of one source file, with optimisation and OpenMP, and returns it.
func (t Toolchain) CompileFile(ctx context.Context, file string) ([]byte, error) {
	dir, err := os.MkdirTemp("", "shardy-program-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if strings.ContainsAny(file[:1], "-@") {
		file = "./" + file
	}
	output := filepath.Join(dir, "program.wasm")
	if err := t.Compile(ctx, LanguageOf(file), []string{"-O2", "-fopenmp", "-J", dir, "-o", output, file}); err != nil {
		return nil, err
	}
	return written.File(output, maxProgramBytes)
}
