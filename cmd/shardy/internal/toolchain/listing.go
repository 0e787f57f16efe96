package toolchain

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// listingFlags make clang write its unoptimised code as text, in LLVM's assembly language.
var listingFlags = []string{"-S", "-emit-llvm", "-fno-lto", "-Xclang", "-disable-llvm-passes"}

var (
	stringLine = regexp.MustCompile(`^(@\S+) = [^=]*constant \[\d+ x i8\] c"([^"]*)\\00"`)
	// The groups are the fixed parameters of a variadic function, its name and its arguments.
	variadicCall = regexp.MustCompile(` \(((?:[^()]*, )?ptr), \.\.\.\) ([@%][^\s(]+)\((.*)\)`)
	narrowCast   = regexp.MustCompile(`^  (%\S+) = fpto[su]i ((?:float|double) \S+) to (i8|i16|i32)\n`)
	// The groups are the flags with the width, the length modifier and the conversion.
	directive = regexp.MustCompile(`%([-+ #'0-9.*]*)(hh|ll|[hljztLq]?)(.)`)
	isPrintf  = words(`@(f|s|sn|as|d|gz)?printf`)
)

// adaptListing makes code behave as it does on x86-64, in ways for which clang has no option.
func adaptListing(listing string) string {
	e := listingEditor{strings: map[string]string{}}
	var out strings.Builder
	for line := range strings.Lines(listing) {
		switch {
		case strings.HasPrefix(line, "@") && strings.Contains(line, ` c"`):
			if m := stringLine.FindStringSubmatch(line); m != nil {
				e.strings[m[1]] = m[2]
			}
		case strings.HasPrefix(line, "  ") && strings.Contains(line, ", ...) "):
			line = e.correctCall(line)
		case strings.Contains(line, " = fpto"):
			line = e.widenCast(line)
		}
		out.WriteString(line)
	}
	return withWeakCommons(out.String()) + e.added.String()
}

type listingEditor struct {
	strings map[string]string // the constant strings by their names, with the listing's escapes
	added   strings.Builder   // further definitions
	names   int
}

func (e *listingEditor) newName() string {
	e.names++
	return "shardy." + strconv.Itoa(e.names)
}

// widenCast converts a float to a small integer by way of 64 bits. WebAssembly would return the nearest limit for a
// number out of range, so that srand(seconds * 1e6) would give every replicate the same seed.
func (e *listingEditor) widenCast(line string) string {
	m := narrowCast.FindStringSubmatch(line)
	if m == nil {
		return line
	}
	return fmt.Sprintf("  %%%s = fptosi %s to i64\n  %s = trunc i64 %%%[1]s to %[4]s\n", e.newName(), m[2], m[1], m[3])
}

// correctCall gives a call its own copy of a format that does not fit its arguments. It covers the formats for which
// clang proposes no fix: those in macros, and those of the program's own functions, such as one that writes a log.
func (e *listingEditor) correctCall(line string) string {
	m := variadicCall.FindStringSubmatch(line)
	if m == nil {
		return line
	}
	last := strings.Count(m[1], ",")
	args := splitArguments(m[3])
	if last >= len(args) {
		return line
	}
	name := args[last][strings.LastIndexByte(args[last], ' ')+1:]
	format := correctFormat(e.strings[name], args[last+1:], m[2])
	if format == e.strings[name] {
		return line
	}
	corrected := "@" + e.newName()
	plain := strings.ReplaceAll(format, `\\`, "x")
	size := len(plain) - 2*strings.Count(plain, `\`) + 1
	fmt.Fprintf(&e.added, "%s = private unnamed_addr constant [%d x i8] c\"%s\\00\"\n", corrected, size, format)
	args[last] = strings.TrimSuffix(args[last], name) + corrected
	return strings.Replace(line, m[2]+"("+m[3], m[2]+"("+strings.Join(args, ", "), 1)
}

// splitArguments splits at the commas that are not within parentheses.
func splitArguments(list string) (args []string) {
	depth := 0
	for part := range strings.SplitSeq(list, ", ") {
		if depth > 0 {
			args[len(args)-1] += ", " + part
		} else {
			args = append(args, part)
		}
		depth += strings.Count(part, "(") - strings.Count(part, ")")
	}
	return args
}

// correctFormat fits the length modifiers to the arguments, which begin with their types. It also replaces the
// modifiers that only glibc knows. It stops at a conversion that the C library lacks, whose argument is unknown.
func correctFormat(format string, args []string, function string) string {
	scans := strings.Contains(function, "scanf")
	next := 0
	return directive.ReplaceAllStringFunc(format, func(old string) string {
		m := directive.FindStringSubmatch(old)
		flags, length, verb := m[1], m[2], m[3]
		stars := strings.Count(flags, "*")
		if verb == "%" || verb == "m" || scans && stars > 0 {
			return old
		}
		if isPrintf(function) && strings.Contains(`\),;:!|]/`, verb) { // glibc prints a stray percent sign, as in "5%\n".
			return "%" + old
		}
		next += 1 + stars
		if next > len(args) || !strings.Contains("diouxXaAeEfFgGcspn[", verb) {
			next = len(args)
			return old
		}
		switch kind, _, _ := strings.Cut(args[next-1], " "); {
		case strings.Contains("aAeEfFgG", verb) && is64Bits(length):
			length = "L"
		case !strings.Contains("diouxX", verb):
		case kind == "i32" && is64Bits(length):
			length = "l"
		case kind == "i64" && length != "j", length == "L", length == "q":
			length = "ll"
		}
		return "%" + flags + length + verb
	})
}
