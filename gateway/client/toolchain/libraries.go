package toolchain

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
	"github.com/shardy-network/orchestrator/gateway/client/toolchain/internal/library"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// This file gives a command the libraries of package library. A command gets one only by asking for a header or an archive
// that is nowhere else. The user's own copy therefore takes precedence, and no result depends on what was built before.

// printLibraryFlag precedes the name of a library whose directory is to be printed.
const printLibraryFlag = "-print-library="

// listingEditors has the code that changes what clang compiles.
//
//go:embed listing.go variadic.go commons.go layout.go funclets.go
var listingEditors embed.FS

// fortranEditors has the code that changes what flang compiles.
//
//go:embed fortran.go fortran_calls.go fortran_listing.go fortran_options.go aliases.go trampolines.go
var fortranEditors embed.FS

// A builtLibrary is a library that a command uses.
type builtLibrary struct {
	library.Recipe
	dir string
}

// librariesDir returns the directory of the libraries. It lies among the runtimes even if a package has the sysroot.
func librariesDir() (string, error) {
	dir, err := pythonjob.DefaultDir("libraries")
	if err != nil {
		return "", err
	}
	return filepath.Abs(dir)
}

// describeCompiler returns text that changes with the objects that the compiler writes for a recipe.
func (t Toolchain) describeCompiler(ctx context.Context, tool string, editors embed.FS) (string, error) {
	var printed strings.Builder
	t.In = nil
	t.Out = &printed
	err := t.run(ctx, tool, "--version")
	text, _, _ := strings.Cut(printed.String(), "\n") // The other lines name the host and the installation.
	text += fmt.Sprint(commonFlags, threadFlags, cFlags, cxxFlags)
	files, listErr := editors.ReadDir(".")
	for _, file := range files {
		code, readErr := editors.ReadFile(file.Name())
		text += string(code)
		err = errors.Join(err, readErr)
	}
	return text, errors.Join(err, listErr)
}

// compilerOfRecipes returns the function for [library.Store.Compiler]. A recipe that needs Fortran's runtime contains Fortran, and
// depends on clang through that runtime.
func (t Toolchain) compilerOfRecipes(ctx context.Context) func(library.Recipe) (string, error) {
	forC := sync.OnceValues(func() (string, error) { return t.describeCompiler(ctx, "clang", listingEditors) })
	forFortran := sync.OnceValues(func() (string, error) { return t.describeCompiler(ctx, flang, fortranEditors) })
	return func(r library.Recipe) (string, error) {
		if slices.Contains(r.Needs, "fortran") {
			return forFortran()
		}
		return forC()
	}
}

// use adds a library and those that it needs to a list, and builds them if necessary.
func (t Toolchain) use(ctx context.Context, r *request, used []builtLibrary, wanted library.Recipe) ([]builtLibrary, error) {
	dir, err := librariesDir()
	if err != nil {
		return nil, err
	}
	report, err := openReport(t.Err, r.isProbe())
	if err != nil {
		return nil, err
	}
	defer report.close()
	store := library.Store{Dir: dir, Progress: report.progress, Compiler: t.compilerOfRecipes(ctx)}
	for _, recipe := range wanted.WithNeeds() {
		if isUsed(used, recipe) {
			continue
		}
		dir, err := store.Get(ctx, recipe)
		if err != nil {
			return nil, report.fail(err)
		}
		used = append(used, builtLibrary{Recipe: recipe, dir: dir})
	}
	return used, nil
}

func isUsed(used []builtLibrary, recipe library.Recipe) bool {
	return slices.ContainsFunc(used, func(l builtLibrary) bool { return l.Name == recipe.Name })
}

// isProbe reports whether the command is a test of configure or CMake, which may take any message for a failure.
func (r *request) isProbe() bool {
	isTest := func(file string) bool {
		return strings.HasPrefix(filepath.Base(file), "conftest") || strings.Contains(file, "cmTC_")
	}
	return isTest(r.output) || slices.ContainsFunc(r.inputs, func(in input) bool { return isTest(in.word) })
}

func (t Toolchain) printLibrary(ctx context.Context, r *request, name string) error {
	recipe, err := library.Named(name)
	if err != nil {
		return err
	}
	used, err := t.use(ctx, r, nil, recipe)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(t.Out, used[0].dir)
	return err
}

// missingHeader matches the errors of clang and flang.
var missingHeader = regexp.MustCompile(`error: .*'([^'\n]+)' (?:file|was) not found`)

// preprocess runs clang on a source file, with the libraries that it needs. It returns errAssembly in silence if
// withoutCPUQueries may help.
func (t Toolchain) preprocess(ctx context.Context, r *request, source input, args []string) error {
	args, used, err := t.withoutHostHeaders(ctx, r, args)
	if err != nil {
		return err
	}
	colours := colourFlags(t.Err)
	return t.withHeaders(ctx, r, source, used, func(attempt Toolchain, used []builtLibrary, messages *bytes.Buffer) error {
		failure := attempt.run(ctx, "clang", slices.Concat(colours, args, headerFlags(used))...)
		_, isMissing := missingLibrary(messages.String())
		if failure != nil && !isMissing && r.goal != text && source.isEditable() && refusedRegister.Match(messages.Bytes()) {
			return errAssembly
		}
		return failure
	})
}

// A compilation is one attempt to compile a file with the headers of some libraries. The buffer receives its messages.
type compilation func(attempt Toolchain, used []builtLibrary, messages *bytes.Buffer) error

// withHeaders repeats a compilation while a header is missing that a library has, and adds those libraries to the request. Only the
// output of the last attempt is shown.
func (t Toolchain) withHeaders(ctx context.Context, r *request, source input, used []builtLibrary, compile compilation) (err error) {
	var piped []byte
	if source.word == "-" && t.In != nil {
		piped, err = written.Read(t.In, "the standard input", maxProgramBytes)
		if err != nil {
			return err
		}
	}
	for {
		var out, messages bytes.Buffer
		failure := compile(Toolchain{In: bytes.NewReader(piped), Out: &out, Err: &messages}, used, &messages)
		if errors.Is(failure, errAssembly) {
			return failure
		}
		recipe, ok := missingLibrary(messages.String())
		if failure == nil || !ok || isUsed(used, recipe) {
			r.libraries = append(r.libraries, used...)
			return errors.Join(failure, flush(&messages, t.Err), flush(&out, t.Out))
		}
		used, err = t.use(ctx, r, used, recipe)
		if err != nil {
			return err
		}
	}
}

func missingLibrary(messages string) (library.Recipe, bool) {
	m := missingHeader.FindStringSubmatch(messages)
	if m == nil {
		return library.Recipe{}, false
	}
	return offered(library.WithHeader(strings.TrimPrefix(m[1], hostHeaders)))
}

func flush(from *bytes.Buffer, to io.Writer) error {
	_, err := from.WriteTo(to)
	return err
}

// colourFlags keep the colours that clang would use if it wrote to the terminal itself.
func colourFlags(messages io.Writer) []string {
	if file, ok := messages.(*os.File); ok && os.Getenv("TERM") != "dumb" && os.Getenv("NO_COLOR") == "" {
		if info, err := file.Stat(); err == nil && info.Mode()&os.ModeCharDevice != 0 {
			return []string{"-fcolor-diagnostics"}
		}
	}
	return nil
}

// headerFlags place the libraries' headers after all others.
func headerFlags(used []builtLibrary) (flags []string) {
	for _, l := range used {
		flags = append(flags, "-idirafter", filepath.Join(l.dir, "include"))
	}
	// Assertions contain the paths of their files, which must be the same on all machines.
	if dir, err := librariesDir(); err == nil {
		flags = append(flags, "-ffile-prefix-map="+dir+"=libraries")
	}
	return flags
}

const hostHeaders = "/usr/include/"

// withoutHostHeaders replaces a directory such as /usr/include/eigen3 with its counterpart in a library.
func (t Toolchain) withoutHostHeaders(ctx context.Context, r *request, args []string) (_ []string, used []builtLibrary, err error) {
	args = slices.Clone(args)
	for i := 1; i < len(args); i++ {
		inner, isHost := strings.CutPrefix(path.Clean(args[i]), hostHeaders)
		if !isHost || args[i-1] != "-I" && args[i-1] != "-isystem" {
			continue
		}
		recipe, ok := offered(library.WithHeader(inner))
		if !ok {
			continue
		}
		used, err = t.use(ctx, r, used, recipe)
		if err != nil {
			return nil, nil, err
		}
		own := used[slices.IndexFunc(used, func(l builtLibrary) bool { return l.Name == recipe.Name })]
		args[i] = filepath.Join(own.dir, "include", inner)
	}
	return args, used, nil
}

// archiveName matches the file of a library. The group is its value of -l.
var archiveName = regexp.MustCompile(`^lib(.+?)\.(?:a|so[.\d]*)$`)

// requestedLink returns the value of -l for which an input of the linker needs one of our libraries, or "". CMake names the
// archives in ours by their paths, and some Makefiles name those of the host.
func requestedLink(in string, inputs []string, ours string) string {
	name, isOption := strings.CutPrefix(in, "-l")
	if isOption && !strings.HasPrefix(name, ":") {
		if findLibrary(name, inputs, exists) != "" {
			return ""
		}
		return name
	}
	dir, file := path.Split(filepath.ToSlash(strings.TrimPrefix(name, ":")))
	m := archiveName.FindStringSubmatch(file)
	switch {
	case m == nil:
		return ""
	case isOption:
		return requestedLink("-l"+m[1], inputs, ours)
	case isHostDirectory(path.Clean(dir)), strings.HasPrefix(in, ours+string(filepath.Separator)):
		return m[1]
	}
	return ""
}

// withLibraries returns the linker's inputs with the paths of our archives. All archives of the request's libraries follow, so
// a program needs no -l for a header that it has included, nor for what a library needs.
func (t Toolchain) withLibraries(ctx context.Context, r *request, inputs []string) ([]string, error) {
	ours, err := librariesDir()
	if err != nil {
		return inputs, nil // Without a home directory, only the sysroot of a package is available.
	}
	// A directory of ours, as from --with-gsl=DIR, must not pass for the user's copy.
	inputs = slices.DeleteFunc(slices.Clone(inputs), func(in string) bool { return strings.HasPrefix(in, "-L"+ours+"/") })
	for i, in := range inputs {
		name := requestedLink(in, inputs, ours)
		if err := library.CheckLink(name); err != nil {
			return nil, err
		}
		recipe, ok := offered(library.WithLink(name))
		if !ok {
			continue
		}
		used, err := t.use(ctx, r, nil, recipe)
		if err != nil {
			return nil, err
		}
		inputs[i] = used[0].archive(name)
		r.libraries = append(r.libraries, used...)
	}
	for _, l := range r.libraries {
		for _, name := range l.Links {
			if !slices.Contains(inputs, l.archive(name)) {
				inputs = append(inputs, l.archive(name))
			}
		}
	}
	return inputs, nil
}

func (l builtLibrary) archive(name string) string {
	return filepath.Join(l.dir, "lib", "lib"+name+".a")
}

// licenceNote returns a line about the copyleft libraries of which the linker's map shows a part, or "".
func (r *request) licenceNote(layout string) string {
	var named []string
	for _, l := range r.libraries {
		if text := l.Title + " (" + l.Licence + ")"; l.Copyleft && strings.Contains(layout, l.dir) && !slices.Contains(named, text) {
			named = append(named, text)
		}
	}
	if len(named) == 0 || r.isProbe() {
		return ""
	}
	return "note: the program contains " + strings.Join(named, " and ") + ", whose terms apply if you send it to other people's workers\n"
}
