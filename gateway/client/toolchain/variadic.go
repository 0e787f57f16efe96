package toolchain

import (
	"fmt"
	"regexp"
	"strings"
)

// On x86-64, every variadic argument takes at least 8 bytes. Programs rely on that when they print a size_t with %d, or end a
// list of pointers with a plain 0. WebAssembly packs the smaller ones into 4 bytes, which would shift all later arguments.
// Callers therefore add four zero bytes after such an argument, and va_arg skips them.
//
// variadic.awk of the sysroot does the same for its libraries.

var (
	// The group is the list of a variadic function's fixed parameters. The match ends before the first argument.
	variadicCall = regexp.MustCompile(`^  [^(]*\b(?:call|invoke) .*?\(([^()]*)\.\.\.\) [@%](?:"[^"]*"|[^\s(]+)\(`)
	// The group is the pointer in a match of variadicCall.
	pointerCallee = regexp.MustCompile(`\.\.\.\) (%\S+)\($`)
	// This is the step of va_arg, whose result has this name only with -fno-discard-value-names.
	shortStep = regexp.MustCompile(`^(  %argp\.next\d* = getelementptr .*, i64) 4\b`)
	// The group is the name of a variadic function.
	variadicDefinition = regexp.MustCompile(`^define [^@]*@([\w$]+)\(.*\.\.\.\) `)
	isShort            = words(`i[1-9] i[12][0-9] i3[0-2] float`)
)

// variadicSection is the custom section with the names of a program's variadic functions, each followed by a space. The
// linker joins those of all objects. A call without a prototype cannot be adapted without it.
const variadicSection = "shardy.variadic"

// noteVariadic lists a function that other files can call, and returns its definition with the attribute "thunk". Link-time
// optimisation then leaves a call without a prototype to adaptDirectCalls, instead of passing its arguments unpadded.
func (e *listingEditor) noteVariadic(line string) string {
	m := variadicDefinition.FindStringSubmatch(line)
	if m == nil {
		return line
	}
	if strings.HasPrefix(line, "define internal ") {
		e.sections[exactSection] += m[1] + " "
		return line
	}
	e.sections[variadicSection] += m[1] + " "
	return m[0] + strings.Replace(line[len(m[0]):], "#", `"thunk" #`, 1)
}

// forbidAdapting precedes a variadic call through a pointer with code that clears the function's variant; see pointerAdapter. A
// function with fixed parameters would otherwise get the address of the arguments in place of their values.
func (e *listingEditor) forbidAdapting(line string) {
	m := pointerCallee.FindStringSubmatch(variadicCall.FindString(line))
	if m == nil {
		return
	}
	if !e.declared[variantsExport] {
		e.declared[variantsExport] = true
		fmt.Fprintf(&e.added, "@%s = external global [%d x i8]\n", variantsExport, maxPointers)
	}
	index := e.compute("and i64 %s, %d", e.compute("ptrtoint ptr %s to i64", m[1]), maxPointers-1)
	fmt.Fprintf(&e.out, "  store volatile i8 0, ptr %s\n", e.compute("getelementptr i8, ptr @%s, i64 %s", variantsExport, index))
}

// widenStep returns a line with the step of va_arg corrected.
func widenStep(line string) string { return shortStep.ReplaceAllString(line, "$1 8") }

// padArguments returns a line with the short variadic arguments of its call padded.
func padArguments(line string) string {
	m := variadicCall.FindStringSubmatch(line)
	if m == nil {
		return line
	}
	args, rest := cutArguments(line[len(m[0]):])
	for n := strings.Count(m[1], ","); n < len(args); n++ {
		if kind, _, _ := strings.Cut(args[n], " "); isShort(kind) {
			args[n] += ", i32 0"
		}
	}
	return m[0] + strings.Join(args, ", ") + rest
}

// cutArguments splits the text after the opening parenthesis of a call. rest begins with the closing one.
func cutArguments(text string) (args []string, rest string) {
	start, depth, quoted := 0, 0, false
	for at, c := range []byte(text) {
		switch {
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == ')' && depth == 0:
			return append(args, text[start:at]), text[at:]
		case strings.IndexByte("([{<", c) >= 0:
			depth++
		case strings.IndexByte(")]}>", c) >= 0:
			depth--
		case depth == 0 && strings.HasPrefix(text[at:], ", "):
			args = append(args, text[start:at])
			start = at + len(", ")
		}
	}
	return append(args, text[start:]), ""
}
