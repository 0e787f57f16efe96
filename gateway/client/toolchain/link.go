package toolchain

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// reactorFlag asks for a program without main.
const reactorFlag = "-mexec-model=reactor"

// codeFlags repeat those of commonFlags that the linker needs, mostly to compile bitcode.
var codeFlags = []string{
	"-mwasm64",
	"-mllvm", "-wasm-enable-eh", "-mllvm", "-exception-model=wasm", "-mllvm", "-wasm-enable-sjlj",
}

// The stack has the size that it has on Linux, and lies below the globals so that an overflow traps. The names of the
// functions stay for stack traces.
var programFlags = []string{
	"--stack-first", "-z", "stack-size=8388608", "--strip-debug", "--keep-section=name", "--export=shardy_enter_directory",
	"--export=" + variantsExport, "--export-if-defined=" + localsExport,
}

// wrappedCalls are the calls of WASI that descriptors.c and hooks.c of the sysroot intercept.
var wrappedCalls = []string{
	"fd_read", "fd_write", "fd_pread", "fd_pwrite", "fd_seek", "fd_tell", "fd_fdstat_get", "fd_fdstat_set_flags",
	"fd_filestat_get", "fd_filestat_set_size", "fd_close", "fd_renumber", "clock_time_get", "poll_oneoff",
}

// wrappedFunctions are those of the C library that append.c, permissions.c and sysconf.c intercept.
var wrappedFunctions = []string{"fopen", "freopen", "chmod", "fchmod", "fchmodat", "sysconf"}

func libraryDirectory(root string) string { return filepath.Join(root, "lib", "wasm64-wasi") }

// linkerArgs returns the arguments that link a program, except for the names of the outputs.
func (r *request) linkerArgs(root string, inputs []string) []string {
	lib := libraryDirectory(root)
	args := slices.Concat(codeFlags, programFlags)
	for _, name := range wrappedFunctions {
		args = append(args, "--wrap="+name)
	}
	for _, call := range wrappedCalls {
		args = append(args, "--wrap=__wasi_"+call)
	}
	if slices.Contains(r.flags, reactorFlag) {
		args = append(args, filepath.Join(lib, "crt1-reactor.o"), "--entry=_initialize")
	} else {
		args = append(args, filepath.Join(lib, "crt1-command.o"))
	}
	if r.cxx {
		args = append(args, "--export=shardy_uncaught")
	}
	return slices.Concat(args, inputs, []string{"-L" + lib, "-lz", "-lc++", "-lc", "-lcompiler_rt"})
}

// removeOutput removes a regular file, but leaves anything else, such as a device.
func removeOutput(path string) error {
	if info, err := os.Lstat(path); err == nil && info.Mode().IsRegular() {
		return os.Remove(path)
	}
	return nil
}

func (t Toolchain) link(ctx context.Context, r *request, root string, inputs []string, scratch string) error {
	output := cmp.Or(r.output, "a.out")
	if err := removeOutput(output); err != nil {
		return err
	}
	switch r.goal {
	case relocatable:
		return t.callLinker(ctx, slices.Concat(codeFlags, inputs, []string{"--relocatable", "-o", output}))
	case sharedLibrary:
		members := slices.DeleteFunc(inputs, func(in string) bool { return strings.HasPrefix(in, "-") || isShared(in) })
		return t.run(ctx, "llvm-ar", append([]string{"qcsLD", output}, members...)...)
	}
	inputs, err := t.withLibraries(ctx, r, withFortranRuntime(inputs))
	if err != nil {
		return err
	}
	module, err := t.linkProgram(ctx, r, root, withSharedLibraries(inputs, exists), scratch)
	if err != nil {
		return err
	}
	if r.executable && filepath.Ext(output) != ".wasm" {
		self, err := os.Executable()
		if err != nil {
			return err
		}
		module = append(launcher(self), module...)
	}
	return os.WriteFile(output, module, 0o777)
}

var isShared = words(`[^-].*\.so(\.[0-9]+)*`)

// withSharedLibraries makes the linker include all of each shared library once, so that its constructors run. A job is
// one module, so -shared has written an archive.
func withSharedLibraries(inputs []string, exists func(string) bool) (args []string) {
	seen := map[string]bool{}
	for _, in := range inputs {
		if name, ok := strings.CutPrefix(in, "-l"); ok {
			in = cmp.Or(findLibrary(name, inputs, exists), in)
		}
		if !isShared(in) {
			args = append(args, in)
		} else if !seen[in] {
			seen[in] = true
			args = append(args, "--whole-archive", in, "--no-whole-archive")
		}
	}
	return args
}

// findLibrary returns the path of a library in the directories of the -L options, or "".
func findLibrary(name string, inputs []string, exists func(string) bool) string {
	for _, in := range inputs {
		dir, ok := strings.CutPrefix(in, "-L")
		if !ok {
			continue
		}
		for _, extension := range []string{".a", ".so"} {
			if path := filepath.Join(dir, "lib"+name+extension); exists(path) {
				return path
			}
		}
	}
	return ""
}
