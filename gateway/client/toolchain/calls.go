package toolchain

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var (
	// The groups are the fixed parameters of a variadic function, its name and its arguments.
	variadicCall = regexp.MustCompile(` \(((?:[^()]*, )?ptr), \.\.\.\) ([@%][^\s(]+)\((.*)\)`)
	// The groups are the flags with the width, the length modifier and the conversion.
	directive = regexp.MustCompile(`%([-+ #'0-9.*]*)(hh|ll|[hljztLq]?)(.)`)
	isPrintf  = words(`@(f|s|sn|as|d|gz)?printf`)
)

// correctCall makes a call's format fit its arguments. It covers the formats for which clang proposes no fix: those in
// macros and variables, and those of the program's own functions, such as one that writes a log.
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
	name := operand(args[last])
	values := args[last+1:]
	if literal, ok := e.strings[name]; ok {
		if format := e.correctFormat(literal, values, m[2]); format != literal {
			args[last] = "ptr " + e.addString(format)
		}
	} else if isScanf(m[2]) {
		args[last] = e.fitScan(args[last], values)
	} else if layout := argumentLayout(values); strings.ContainsAny(layout, "ilL") {
		e.declare("ptr @__shardy_fit_format(ptr, ptr)")
		args[last] = "ptr " + e.compute("call ptr @__shardy_fit_format(%s, ptr %s)", args[last], e.addString(layout))
	}
	return strings.Replace(line, m[2]+"("+m[3], m[2]+"("+strings.Join(args, ", "), 1)
}

// operand returns an argument without its type and attributes.
func operand(argument string) string { return argument[strings.LastIndexByte(argument, ' ')+1:] }

// argumentLayout describes variadic arguments to formats.c of the sysroot, which explains the letters.
func argumentLayout(args []string) string {
	var layout []byte
	aligned := true // The next argument would begin at a multiple of 8 bytes.
	for _, arg := range args {
		letter := byte('-')
		kind, _, _ := strings.Cut(arg, " ")
		switch {
		case kind == "i32":
			letter = 'i'
		case kind == "i64" && aligned:
			letter = 'l'
		case kind == "i64":
			letter = 'L'
		}
		aligned = !aligned || kind != "i32" && kind != "ptr"
		layout = append(layout, letter)
	}
	return string(layout)
}

// addString defines a string, which is given with the listing's escapes, and returns its name.
func (e *listingEditor) addString(text string) string {
	name := "@" + e.newName()
	plain := strings.ReplaceAll(text, `\\`, "x")
	size := len(plain) - 2*strings.Count(plain, `\`) + 1
	fmt.Fprintf(&e.added, "%s = private unnamed_addr constant [%d x i8] c\"%s\\00\"\n", name, size, text)
	return name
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
// A 64-bit argument for an int is replaced with its lower half, which x86-64 would print.
func (e *listingEditor) correctFormat(format string, args []string, function string) string {
	scans := strings.Contains(function, "scanf")
	// A function that gets only pointers may pass them on to vscanf.
	mayScan := !isScanf(function) && !isPrintf(function) &&
		!slices.ContainsFunc(args, func(arg string) bool { return !strings.HasPrefix(arg, "ptr ") })
	next := 0
	return directive.ReplaceAllStringFunc(format, func(old string) string {
		m := directive.FindStringSubmatch(old)
		flags, length, verb := m[1], m[2], m[3]
		stars := strings.Count(flags, "*")
		if verb == "%" || verb == "m" || (scans || mayScan) && stars > 0 {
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
		case mayScan && length == "l":
			length = map[byte]string{'i': "z", 'l': "ll", '-': "l"}[e.targetLetter(args[next-1])]
		case kind == "i32" && is64Bits(length):
			length = "l"
		case kind == "i64" && (length == "" || length[0] == 'h'):
			args[next-1] = "i32 " + e.compute("trunc %s to i32", strings.Replace(args[next-1], " noundef", "", 1))
		case kind == "i64" && length != "j", length == "L", length == "q":
			length = "ll"
		}
		return "%" + flags + length + verb
	})
}
