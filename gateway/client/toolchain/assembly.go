package toolchain

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// Assembly for x86 does not compile. Programs that are otherwise portable use two instructions to ask which intrinsics they may
// call, so this file replaces those with functions in cpu.c of the sysroot.

// errAssembly reports that clang has refused the registers of an asm statement.
var errAssembly = errors.New("the source contains assembly for x86")

var (
	refusedRegister = regexp.MustCompile(`error: .*invalid (out|in)put constraint '[^']*' in asm`)
	listedRegister  = regexp.MustCompile(` asm [\w ]*"[^"]*", "=&?[a-d]`)

	// The groups are the instruction and the text of the operands, whose parentheses may nest three deep.
	cpuQuery = regexp.MustCompile(`\b(?:asm|__asm|__asm__)\s*(?:(?:__)?volatile(?:__)?\s*)?\(\s*` +
		`"(?:\s|\\[nt])*(cpuid|xgetbv|\.byte 0x0[fF], ?0x01, ?0x[dD]0)(?:[\s;]|\\[nt])*"\s*:` +
		`((?:[^()]|\((?:[^()]|\((?:[^()]|\([^()]*\))*\))*\))*)\)`)
	// The groups are the mark of an output, the register or the number of an output, and the expression.
	operand = regexp.MustCompile(`^\s*"([=+]?)&?([a-d0-3])"\s*(\((?s:.*)\))\s*$`)
)

// The declarations name their symbols, because C++ would mangle them.
const cpuDeclarations = `void __shardy_cpuid(unsigned *) __asm__("__shardy_cpuid");
void __shardy_xgetbv(unsigned *) __asm__("__shardy_xgetbv");
`

// isEditable reports whether a source can be read again, and has not been edited yet.
func (in input) isEditable() bool { return in.word != "-" && preprocessed[in.language] != "" }

// listsAssembly reports whether a listing has an asm statement with a register of x86. With -fopenmp, clang lets it pass.
func listsAssembly(listing string) bool {
	return strings.Contains(listing, " asm ") && listedRegister.MatchString(listing)
}

// withoutCPUQueries edits a preprocessed source. It leaves a statement that it does not understand for clang to refuse.
func withoutCPUQueries(source string) string {
	return cpuDeclarations + cpuQuery.ReplaceAllStringFunc(source, func(statement string) string {
		m := cpuQuery.FindStringSubmatch(statement)
		function := "__shardy_xgetbv"
		if m[1] == "cpuid" {
			function = "__shardy_cpuid"
		}
		code, ok := registerCall(function, m[2])
		if !ok {
			return statement
		}
		// The lines keep their numbers.
		return strings.ReplaceAll(code, "\n", " ") + strings.Repeat("\n", strings.Count(statement, "\n"))
	})
}

// registerCall returns a statement that passes the operands to a function, in an array of the registers a to d.
func registerCall(function, operands string) (code string, ok bool) {
	var before, after string
	var outputs []byte
	lists := splitOutsideParentheses(operands, ':')
	for _, list := range lists[:min(len(lists), 2)] { // A third list has the clobbered registers.
		if strings.TrimSpace(list) == "" {
			continue
		}
		for _, text := range splitOutsideParentheses(list, ',') {
			m := operand.FindStringSubmatch(text)
			if m == nil {
				return "", false
			}
			mark, register, expression := m[1], m[2][0], m[3]
			if register < 'a' {
				if int(register-'0') >= len(outputs) {
					return "", false
				}
				register = outputs[register-'0']
			}
			element := fmt.Sprintf("__shardy_registers[%d]", register-'a')
			if mark != "=" {
				before += element + " = " + expression + "; "
			}
			if mark != "" {
				after += expression + " = " + element + "; "
				outputs = append(outputs, register)
			}
		}
	}
	return fmt.Sprintf("do { unsigned __shardy_registers[4] = {0}; %s%s(__shardy_registers); %s} while (0)", before, function, after), true
}

func splitOutsideParentheses(text string, separator byte) (parts []string) {
	start, depth := 0, 0
	for at, c := range []byte(text) {
		switch {
		case c == '(':
			depth++
		case c == ')':
			depth--
		case c == separator && depth == 0:
			parts = append(parts, text[start:at])
			start = at + 1
		}
	}
	return append(parts, text[start:])
}
