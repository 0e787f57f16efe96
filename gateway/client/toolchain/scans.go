package toolchain

import (
	"regexp"
	"strconv"
	"strings"
)

// A pointer in a listing has no type, so the size of the integer that scanf fills is derived from the variable or the
// element whose address it is. If that fails for %ld, the sysroot ends the program instead of guessing.

var (
	// The groups are a name and its definition, which begins with a type unless it computes an element's address.
	pointerLine = regexp.MustCompile(`^ *([@%]\S+) = (?:alloca |[a-z_ ]*global |type |(getelementptr ))(.*)`)
	// The group holds the base's type, the base and the indices.
	elementAddress = regexp.MustCompile(`getelementptr (?:inbounds |nuw )*\(?(.*?)\)?$`)
	arrayPrefix    = regexp.MustCompile(`^(\[\d+ x )+`)
	// The groups are the text before the format of a function that takes a va_list, and the format.
	listScan       = regexp.MustCompile(`( @v(?:scanf\(|[sf]scanf\(.*, ))(ptr [^,]*), ptr [^,]*\)`)
	longConversion = regexp.MustCompile(`%\d*l[diouxX]`)
	isScanf        = words(`@[fs]?scanf`)
)

// noteDefinition remembers a line that defines a variable, a structure or an element's address.
func (e *listingEditor) noteDefinition(line string) {
	if m := pointerLine.FindStringSubmatch(line); m != nil {
		e.definitions[m[1]] = m[2] + m[3]
	} else if name, _, ok := strings.Cut(line, " = "); ok { // Functions reuse the names of their values.
		delete(e.definitions, strings.TrimSpace(name))
	}
}

// targetLetter returns the letter by which formats.c of the sysroot knows the integer that an argument points to.
func (e *listingEditor) targetLetter(argument string) byte {
	kind := argument
	if !elementAddress.MatchString(argument) {
		kind = e.definitions[operand(argument)]
	}
	if m := elementAddress.FindStringSubmatch(kind); m != nil {
		parts := splitArguments(m[1])
		kind = parts[0]
		for _, index := range parts[min(3, len(parts)):] {
			kind = e.elementType(kind, operand(index))
		}
	}
	kind = arrayPrefix.ReplaceAllString(kind, "")
	switch {
	case strings.HasPrefix(kind, "i32"):
		return 'i'
	case strings.HasPrefix(kind, "i64"):
		return 'l'
	}
	return '-'
}

// elementType returns the type of an array's element or of a structure's field, or "" if it is unknown.
func (e *listingEditor) elementType(kind, index string) string {
	if _, element, ok := strings.Cut(kind, " x "); ok && kind[0] == '[' {
		return strings.TrimSuffix(element, "]")
	}
	list := strings.Trim(e.definitions[kind], "<{ }>")
	fields := splitArguments(list)
	n, err := strconv.Atoi(index)
	if err != nil || n < 0 || n >= len(fields) || strings.ContainsAny(list, "{<") { // A field's type may contain commas.
		return ""
	}
	return fields[n]
}

// fitScan returns the argument that replaces the format of a scanf with the given pointers.
func (e *listingEditor) fitScan(format string, pointers []string) string {
	var layout []byte
	for _, pointer := range pointers {
		layout = append(layout, e.targetLetter(pointer))
	}
	e.declare("ptr @__shardy_fit_scan(ptr, ptr)")
	return "ptr " + e.compute("call ptr @__shardy_fit_scan(%s, ptr %s)", format, e.addString(string(layout)))
}

// checkListScan checks the format of a vscanf, whose pointers are unknown.
func (e *listingEditor) checkListScan(line string) string {
	m := listScan.FindStringSubmatch(line)
	if m == nil {
		return line
	}
	return strings.Replace(line, m[1]+m[2], m[1]+e.fitScan(m[2], nil), 1)
}
