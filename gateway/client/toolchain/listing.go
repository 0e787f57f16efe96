package toolchain

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// listingFlags make clang write its unoptimised code as text, in LLVM's assembly language.
var listingFlags = []string{"-S", "-emit-llvm", "-fno-lto", "-Xclang", "-disable-llvm-passes", "-fno-discard-value-names"}

var (
	// The groups are the result, the signedness, the operand with its type, and the result's type.
	floatCast = regexp.MustCompile(`^  (%\S+) = fpto([su])i ((?:float|double) \S+) to (i8|i16|i32|i64)\n`)
	// The groups are the result, its type, the function and the arguments.
	mathCall = regexp.MustCompile(`^  (%\S+) = call (?:noundef )?(float|double) @(?:llvm\.)?` +
		`(sqrt|log|log2|log10|log1p|exp|exp2|expm1|pow|a?(?:sin|cos|tan)h?|[lt]gamma|hypot|remainder|fmod)(?:f|\.f\d+)?\((.*)\)`)
	remainder = regexp.MustCompile(`frem (\w+) (\S+), (\S+)`) // clang compiles fmod to this instruction.
)

// adaptListing makes code behave as it does on x86-64, in ways for which clang has no option.
func adaptListing(listing string) string {
	e := newListingEditor(listing, "shardy")
	setErrno := usesErrno(listing)
	for line := range strings.Lines(listing) {
		e.noteHiddenResult(line)
		switch {
		case strings.HasPrefix(line, "@"):
			line = e.adaptCommon(line)
		case strings.HasPrefix(line, "define ") && strings.Contains(line, "...) "):
			line = e.noteVariadic(line)
		case strings.Contains(line, "...) "):
			e.forbidAdapting(line)
			line = padArguments(line)
		case strings.HasPrefix(line, "  %argp.next"):
			line = widenStep(line)
		case strings.Contains(line, " @llvm.frexp."):
			line = replaceFrexp(line)
		case strings.Contains(line, " = fpto"):
			line = e.adaptCast(line)
		case setErrno && (strings.Contains(line, " = call ") || strings.Contains(line, " = frem ")):
			line += e.reportMathError(line)
		}
		e.out.WriteString(line)
	}
	return withFuncletBundles(e.finish())
}

type listingEditor struct {
	out      strings.Builder   // the lines before the current one
	added    strings.Builder   // further definitions and declarations
	sections map[string]string // the content of custom sections, which the linker joins with those of other objects
	types    func() layouts
	declared map[string]bool
	prefix   string // of new names
	names    int
}

func newListingEditor(listing, prefix string) *listingEditor {
	types := sync.OnceValue(func() layouts { return newLayouts(listing) })
	return &listingEditor{sections: map[string]string{}, types: types, declared: map[string]bool{}, prefix: prefix}
}

// finish returns the edited listing.
func (e *listingEditor) finish() string {
	for n, name := range slices.Sorted(maps.Keys(e.sections)) {
		e.added.WriteString(customSection(n, name, e.sections[name]))
	}
	return e.out.String() + e.added.String()
}

var escapeListing = strings.NewReplacer(`\`, `\5C`, `"`, `\22`, "\n", `\0A`).Replace

// customSection returns the lines that add a section to an object. Each section of a listing needs another n.
func customSection(n int, name, content string) string {
	const lastNode = 999_999_999 // The compilers number their own nodes from 0.
	return fmt.Sprintf("!wasm.custom_sections = !{!%d}\n!%[1]d = !{!%q, !\"%s\"}\n", lastNode-n, name, escapeListing(content))
}

func (e *listingEditor) newName() string {
	e.names++
	return e.prefix + "." + strconv.Itoa(e.names)
}

// compute inserts an instruction before the current line, and returns the name of its result.
func (e *listingEditor) compute(format string, args ...any) string {
	name := "%" + e.newName()
	fmt.Fprintf(&e.out, "  %s = %s\n", name, fmt.Sprintf(format, args...))
	return name
}

func (e *listingEditor) declare(function string) {
	if !e.declared[function] {
		e.declared[function] = true
		fmt.Fprintf(&e.added, "declare %s nounwind\n", function)
	}
}

// exactSection is like variadicSection, for the functions whose parameters are not the arguments of their calls: the static
// variadic ones, and those whose first parameter is the address of their result. A call of another type could shift them.
const exactSection = "shardy.exact"

// The groups are the text before the name, the name, and the first parameter's attributes.
var definition = regexp.MustCompile(`^define ([^@]*)@([\w$]+)\(([^,)]*)`)

var isHiddenResult = regexp.MustCompile(`\{ |\[|\b(fp|i)128\b`).MatchString

func (e *listingEditor) noteHiddenResult(line string) {
	if !strings.HasPrefix(line, "define ") {
		return
	}
	m := definition.FindStringSubmatch(line)
	if m != nil && !strings.HasPrefix(m[2], "_Z") && (isHiddenResult(m[1]) || strings.Contains(m[3], " sret(")) {
		e.sections[exactSection] += m[2] + " "
	}
}

// adaptCast converts a float that is out of an integer's range as x86-64 does. WebAssembly would return the nearest
// limit, so that srand(seconds * 1e6) would give every replicate the same seed.
func (e *listingEditor) adaptCast(line string) string {
	m := floatCast.FindStringSubmatch(line)
	if m == nil {
		return line
	}
	result, isSigned, value, kind := m[1], m[2] == "s", m[3], m[4]
	switch limit := map[string]uint64{"i32": 1 << 31, "i64": 1 << 63}[kind]; {
	case isSigned && limit != 0: // NaN and every number out of range give the lowest integer.
		fits := e.compute("fcmp olt %s, %d.0", value, limit)
		converted := e.compute("fptosi %s to %s", value, kind)
		return fmt.Sprintf("  %s = select i1 %s, %s %s, %[3]s -%[5]d\n", result, fits, kind, converted, limit)
	case kind == "i64":
		return line
	}
	return fmt.Sprintf("  %s = trunc i64 %s to %s\n", result, e.compute("fptosi %s to i64", value), kind)
}

// frexpDeclaration has the type of the float and the suffix of the name as its groups.
var frexpDeclaration = regexp.MustCompile(`^declare \{ (\w+), i32 \} @llvm\.frexp\.(\w+)\.i32\(`)

// replaceFrexp replaces the intrinsic behind std::frexp, for which LLVM 19 passes a 32-bit pointer to the C library.
func replaceFrexp(line string) string {
	m := frexpDeclaration.FindStringSubmatch(line)
	if m == nil {
		return strings.Replace(line, " @llvm.frexp.", " @shardy.frexp.", 1)
	}
	return fmt.Sprintf(`declare %[1]s @__shardy_frexp_%[2]s(%[1]s, ptr) nounwind
define internal { %[1]s, i32 } @shardy.frexp.%[2]s.i32(%[1]s %%x) nounwind {
  %%address = alloca i32
  %%fraction = call %[1]s @__shardy_frexp_%[2]s(%[1]s %%x, ptr %%address)
  %%exponent = load i32, ptr %%address
  %%first = insertvalue { %[1]s, i32 } poison, %[1]s %%fraction, 0
  %%both = insertvalue { %[1]s, i32 } %%first, i32 %%exponent, 1
  ret { %[1]s, i32 } %%both
}
`, m[1], m[2])
}

// usesErrno reports whether a function other than those of the C++ library uses errno.
func usesErrno(listing string) bool {
	isOwn := false
	for line := range strings.Lines(listing) {
		if strings.HasPrefix(line, "define ") {
			isOwn = !strings.Contains(line, " @_ZNSt") && !strings.Contains(line, " @_ZNKSt")
		} else if isOwn && strings.Contains(line, "call ") && strings.Contains(line, " @__errno_location(") {
			return true
		}
	}
	return false
}

// reportMathError returns a line that sets errno after the call of a mathematical function, which only glibc does.
func (e *listingEditor) reportMathError(line string) string {
	m := mathCall.FindStringSubmatch(remainder.ReplaceAllString(line, "call $1 @fmod($1 $2, $1 $3)"))
	if m == nil {
		return ""
	}
	result, kind, args := m[1], m[2], strings.Split(m[4], ", ")
	first, last := args[0], args[len(args)-1]
	if !strings.HasPrefix(first, kind) || !strings.HasPrefix(last, kind) { // This is the program's own function.
		return ""
	}
	mayUnderflow := m[3] == "pow" || strings.HasPrefix(m[3], "exp")
	e.declare(fmt.Sprintf("void @__shardy_report_%s(%[1]s, %[1]s, %[1]s, i1 zeroext)", kind))
	return fmt.Sprintf("  call void @__shardy_report_%s(%[1]s %s, %s, %s, i1 zeroext %t)\n", kind, result, first, last, mayUnderflow)
}
