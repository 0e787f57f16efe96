package toolchain

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// A Language is a value of the compiler's option -x.
type Language string

// These are the languages of the compiler commands.
const (
	C       Language = "c"
	CXX     Language = "c++"
	Fortran Language = "f95"
)

const fixedFortran Language = "f77"

// withMacros is the suffix of either Fortran with a preprocessor.
const withMacros = "-cpp-input"

// LanguageOf returns the language of a source file, or "" for any other file.
func LanguageOf(file string) Language {
	switch filepath.Ext(file) {
	case ".c":
		return C
	case ".cc", ".cpp", ".cxx", ".c++", ".cp", ".C", ".CPP":
		return CXX
	case ".f", ".for", ".ftn":
		return fixedFortran
	case ".F", ".FOR", ".FTN", ".fpp", ".FPP":
		return fixedFortran + withMacros
	case ".f90", ".f95", ".f03", ".f08":
		return Fortran
	case ".F90", ".F95", ".F03", ".F08":
		return Fortran + withMacros
	}
	return ""
}

func (l Language) isCXX() bool { return strings.HasPrefix(string(l), string(CXX)) }

func (l Language) isFortran() bool {
	return slices.Contains([]Language{Fortran, fixedFortran}, Language(strings.TrimSuffix(string(l), withMacros)))
}

// hasListing reports whether clang compiles the language to code, and not to a precompiled header.
func (l Language) hasListing() bool {
	return slices.Contains([]Language{C, CXX, "cpp-output", "c++-cpp-output"}, l)
}

// A goal is the kind of output that a command line asks for. If it asks for several, the greatest applies.
type goal int

const (
	program goal = iota
	sharedLibrary
	relocatable
	object
	assembly
	text // preprocessed source, dependencies or only diagnostics
)

// An input is a source file, or an argument of the linker if it has no language.
type input struct {
	word     string
	language Language
}

// A request is a command line of GCC without the options that only concern a native build.
type request struct {
	goal       goal
	output     string
	flags      []string // the options of the compiler
	inputs     []input
	libraries  []builtLibrary // those that the steps so far have used
	hasFiles   bool
	cxx        bool // The program may contain C++.
	common     bool // Several files may define the same uninitialised variable.
	executable bool // The program must also run on this machine.
}

// executableFlag sets [request.executable].
const executableFlag = "--executable"

// words returns a test for any of the regular expressions, which are separated by white space. It compiles them at the
// first use, so that other commands do not start more slowly.
func words(patterns string) func(string) bool {
	compiled := sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile("^(" + strings.Join(strings.Fields(patterns), "|") + ")$")
	})
	return func(word string) bool { return compiled().MatchString(word) }
}

var (
	takesValue = words(`-[oxIJLlDUuz] -M[FTQJ] -i(nclude|macros|system|quote|dirafter|sysroot) -X(linker|clang|preprocessor)
		-mllvm --param -arch -target --sysroot`)

	// These options tune the code for a CPU, concern ELF or debuggers, or exist only in GCC. -Werror is among them,
	// because code that GCC accepts in silence draws warnings from clang.
	isNativeOption = words(`-m.* -g.* -s -pg? -pthreads? -static(-.*)? -shared-libgcc -rdynamic -(no-)?pie -Werror -Wa,.*
		--param.* -arch -target --target=.* --sysroot.* -isysroot -stdlib=.* -specs=.* --?save-temps.*
		-f(no-)?(pic|PIC|pie|PIE|plt|stack-protector.*|stack-clash-protection|cf-protection.*|semantic-interposition)
		-f(no-)?(use-ld=.*|use-linker-plugin|fat-lto-objects|lto-partition=.*|whole-program|permissive|openmp-simd)
		-f(no-)?(tree-.*|ipa-.*|graphite.*|loop-.*|sched.*|gcse.*|align-[flj].*|var-tracking.*|vect-cost-model.*|cse-.*)
		-f(no-)?(expensive-optimizations|unroll-all-loops|prefetch-loop-arrays|force-(addr|mem)|rerun-.*|float-store)
		-f(no-)?(aggressive-loop-optimizations|lifetime-dse.*|predictive-commoning|ext-numeric-literals|inline-limit.*)`)

	// The first options concern ELF or the order of archives, which this linker ignores. The others would remove the
	// functions' names, keep unused code, or replace the map that linkProgram reads.
	isNativeLinkerOption = words(`-E --?(no-)?export-dynamic --?(start|end)-group -[()] --?(no-)?as-needed -B.* -static
		--?no-undefined --(no-)?allow-shlib-undefined --(en|dis)able-new-dtags --(hash-style|build-id|sort-common).*
		--warn-common --(no-)?relax --(push|pop)-state --?(rpath|rpath-link|soname|version-script|exclude-libs)=.* -R.+
		--dependency-file=.* -[sSx] --strip-all --no-gc-sections --?Map=.*`)
	isNativeLinkerPair = words(`--?(rpath|rpath-link|soname|version-script|exclude-libs|Map) -[Rhz]`)

	isHostDirectory = words(`(/usr|/usr/local)?/(include|lib|lib64)(/[^/]*-linux-gnu.*|/gcc/.*)?`)
)

// sseMacros announce the versions of SSE, in order. Every x86-64 CPU has the first two. Programs choose their code by
// them, and code for SSE may add in another order than the plain code.
var sseMacros = []string{"-D__SSE__", "-D__SSE2__", "-D__SSE3__", "-D__SSSE3__", "-D__SSE4_1__", "-D__SSE4_2__"}

// sseVersions gives the number of versions that an option enables.
var sseVersions = map[string]int{
	"-msse3": 3, "-mssse3": 4, "-msse4.1": 5, "-msse4.2": 6, "-msse4": 6, "-mavx": 6, "-mavx2": 6,
}

var goals = map[string]goal{
	"-shared": sharedLibrary, "-r": relocatable, "-c": object,
	"-E": text, "-M": text, "-MM": text, "-S": assembly, "-fsyntax-only": text,
}

// parse interprets the arguments of the compiler command for a language.
func parse(command Language, args []string) (request, error) {
	r := request{cxx: command == CXX}
	var forced Language
	for len(args) > 0 {
		option := args[0]
		args = args[1:]
		var value string
		switch {
		case option == "-" || !strings.HasPrefix(option, "-"):
			r.addFile(option, cmp.Or(forced, languageFor(command, option)))
			continue
		case takesValue(option) && len(args) == 0:
			return r, fmt.Errorf("the option %s needs a value", option)
		case takesValue(option):
			value = args[0]
			args = args[1:]
		case strings.ContainsAny(option[1:2], "oxIJLl"):
			value = option[2:]
			option = option[:2]
		}
		if option == "-x" {
			forced = Language(strings.TrimPrefix(value, "none"))
		} else {
			r.addOption(option, value)
		}
	}
	r.inputs = withoutNativeLinkerOptions(r.inputs)
	// autoconf runs its test programs, unless it was told that it cross-compiles.
	r.executable = r.executable || r.output == "conftest"
	return r, nil
}

// languageFor returns the language in which a command compiles a file, or "" if it passes the file to the linker.
func languageFor(command Language, file string) Language {
	if command.isFortran() && file != "-" {
		command = C
	}
	if file == "-" || LanguageOf(file) == C {
		return command
	}
	others := map[string]Language{
		".h": command + "-header", ".hpp": "c++-header", ".hh": "c++-header", ".i": "cpp-output", ".ii": "c++-cpp-output",
		".s": "assembler", ".S": "assembler-with-cpp",
	}
	return cmp.Or(LanguageOf(file), others[filepath.Ext(file)])
}

func (r *request) addFile(file string, language Language) {
	r.inputs = append(r.inputs, input{word: file, language: language})
	r.hasFiles = true
	r.cxx = r.cxx || language.isCXX()
}

func (r *request) addToLinker(args ...string) {
	for _, word := range args {
		r.inputs = append(r.inputs, input{word: word})
	}
}

func (r *request) addOption(option, value string) {
	r.goal = max(r.goal, goals[option])
	switch {
	case option == "-o":
		r.output = value
	case option == executableFlag:
		r.executable = true
	case option == "-fcommon", option == "-fno-common":
		r.common = option == "-fcommon"
	case option == "-shared", option == "-r":
	case slices.Contains([]string{"-I", "-isystem", "-L"}, option) && isHostDirectory(path.Clean(value)):
	case option == "-L", option == "-l":
		r.addToLinker(option + value)
		r.cxx = r.cxx || value == "stdc++" || value == "c++"
	case option == "-u", option == "-z":
		r.addToLinker(option, value)
	case option == "-Xlinker":
		r.addToLinker(value)
	case strings.HasPrefix(option, "-Wl,"):
		r.addToLinker(strings.Split(option, ",")[1:]...)
	case sseVersions[option] > 0:
		r.flags = append(r.flags, sseMacros[:sseVersions[option]]...)
	case strings.HasPrefix(option, "-flto="), strings.HasPrefix(option, "-fopenmp="):
		name, _, _ := strings.Cut(option, "=")
		r.flags = append(r.flags, name)
	case isNativeOption(option) && option != "-mllvm" && option != reactorFlag:
	case takesValue(option):
		r.flags = append(r.flags, option, value)
	default:
		r.flags = append(r.flags, option)
	}
}

func withoutNativeLinkerOptions(inputs []input) (kept []input) {
	for i := 0; i < len(inputs); i++ {
		setsStack := i+1 < len(inputs) && strings.HasPrefix(inputs[i+1].word, "stack-size=")
		if isNativeLinkerPair(inputs[i].word) && !setsStack {
			i++
		} else if !isNativeLinkerOption(inputs[i].word) {
			kept = append(kept, inputs[i])
		}
	}
	return kept
}
