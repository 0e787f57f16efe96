package toolchain

import (
	"regexp"
	"slices"
	"strings"
)

// This file gives the calls of a Fortran listing the conventions of C in wasm64.

// A signature is a line that defines, declares or calls a function. Its parts form the line.
type signature struct {
	start      string // up to the type of the result
	result     string
	name       string
	parameters []string // or arguments
	end        string   // from the closing parenthesis
}

var (
	// The groups are the start, the result and the name. A call of a variadic function does not match.
	signatureStart = regexp.MustCompile(`^((?:define|declare|  (?:%\S+ = )?call) (?:[a-z_]+ )*?)` +
		`(void|ptr|i\d+|float|double|fp128|half|bfloat|\{[^@]*\}|%[\w.$]+) ([@%](?:"[^"]*"|[-\w.$]+))\(`)

	// complexValue matches the type in which AArch64 passes a complex number. WebAssembly passes the address of a copy.
	complexValue = regexp.MustCompile(`^\[2 x (float|double|fp128)\]`)
)

// stringResult is the type with which a character function returns its first two parameters. Callers ignore it, and C does not
// expect it.
const stringResult = "{ ptr, i64 }"

func parseSignature(line string) (signature, bool) {
	if !strings.HasPrefix(line, "de") && !strings.Contains(line, " call ") {
		return signature{}, false
	}
	m := signatureStart.FindStringSubmatch(line)
	if m == nil {
		return signature{}, false
	}
	s := signature{start: m[1], result: m[2], name: m[3]}
	s.parameters, s.end = cutArguments(line[len(m[0]):])
	if slices.Equal(s.parameters, []string{""}) {
		s.parameters = nil
	}
	return s, true
}

func (s signature) String() string {
	return s.start + s.result + " " + s.name + "(" + strings.Join(s.parameters, ", ") + s.end
}

func (s signature) isDefinition() bool { return strings.HasPrefix(s.start, "define ") }

// forC returns the signature with the types that C would use.
func (s signature) forC() signature {
	if s.result == stringResult {
		s.result = "{}"
	}
	s.parameters = slices.Clone(s.parameters)
	for n, parameter := range s.parameters {
		s.parameters[n] = strings.Replace(complexValue.ReplaceAllString(parameter, "ptr"), nestedParameter, "ptr inreg", 1)
	}
	return s
}

// withAgreeingCalls edits a file that calls an external procedure with different numbers of arguments, or both as a function and
// as a subroutine. flang declares the procedure after its first use, and LLVM would drop the further arguments of other calls.
// The declaration therefore gets the longest list, and shorter calls get zeros. adaptDirectCalls does the rest.
func withAgreeingCalls(listing string) string {
	lines := strings.Split(listing, "\n")
	declarations := map[string]signature{}
	uses := map[int]signature{} // by line
	for n, line := range lines {
		if s, ok := parseSignature(line); ok && !s.isDefinition() {
			uses[n] = s
			if strings.HasPrefix(s.start, "declare ") {
				declarations[s.name] = s
			}
		}
	}
	for n := range lines {
		if declared, ok := declarations[uses[n].name]; ok {
			declarations[declared.name] = declared.widenedFor(uses[n])
		}
	}
	for n, use := range uses {
		declared, ok := declarations[use.name]
		if !ok {
			continue
		}
		for _, missing := range declared.parameters[len(use.parameters):] {
			use.parameters = append(use.parameters, missing+" zeroinitializer")
		}
		if strings.HasPrefix(use.start, "declare ") {
			use = declared
		}
		lines[n] = use.String()
	}
	return strings.Join(lines, "\n")
}

// widenedFor returns a declaration that has all arguments of a call, and its result.
func (s signature) widenedFor(call signature) signature {
	for _, argument := range call.parameters[min(len(s.parameters), len(call.parameters)):] {
		kind, _, _ := strings.Cut(argument, " ")
		s.parameters = append(slices.Clip(s.parameters), kind)
	}
	if s.result == "void" {
		s.result = call.result
	}
	return s
}
