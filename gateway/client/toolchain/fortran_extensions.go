package toolchain

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// This file chooses the function that implements one of gfortran's extensions. gfortran converts the arguments and knows the type
// of the result. flang does neither, so a call with other types than the runtime's would read or write the wrong bytes.

// extensionPrefix begins the symbols of the extensions in the runtime.
const extensionPrefix = "gfortran_extension_"

type extension struct {
	types string // a pattern for the results of callTypes
	usage string
}

// These are patterns for one type. An argument of 8 bytes begins with its lower half, and adapter widens a result.
const (
	anyInteger = "(i32|i64)"
	anyReal    = "(f32|f64)"
	orArray    = "( array)?"
	withStatus = "char( i32)?:|char:" + anyInteger
)

// extensions has those of the runtime, by name.
var extensions = map[string]extension{
	"access": {types: "char char:" + anyInteger, usage: "integer access(name, mode)"},
	"algama": {types: "f32:" + anyReal, usage: "real(4) algama(real(4))"},
	"chdir":  {types: withStatus, usage: "integer chdir(name), or with a status of integer(4)"},
	"derfc":  {types: "f64:f64", usage: "real(8) derfc(real(8))"},
	"dgamma": {types: "f64:f64", usage: "real(8) dgamma(real(8))"},
	"dlgama": {types: "f64:f64", usage: "real(8) dlgama(real(8))"},
	"dtime":  {types: "f32" + orArray + "( f32:|:" + anyReal + ")", usage: "real(4) dtime(real(4) array)"},
	"fdate":  {types: "char:|char<1,24> index:char", usage: "character(24) fdate()"},
	"flush":  {types: anyInteger + "?:", usage: "flush(integer(4))"},
	"getarg": {types: anyInteger + " char:", usage: "getarg(integer(4), character)"},
	"getlog": {types: "char:", usage: "getlog(character)"},
	"hostnm": {types: withStatus, usage: "integer hostnm(name), or with a status of integer(4)"},
	"iargc":  {types: ":" + anyInteger, usage: "integer iargc()"},
	"idate":  {types: "i32" + orArray + ":", usage: "idate(integer(4) array)"},
	"irand":  {types: anyInteger + "?:" + anyInteger, usage: "integer irand(integer(4))"},
	"itime":  {types: "i32" + orArray + ":", usage: "itime(integer(4) array)"},
	"lnblnk": {types: "char:" + anyInteger, usage: "integer lnblnk(character)"},
	"ran":    {types: anyInteger + "?:" + anyReal, usage: "real(4) ran(integer(4))"},
	"rand":   {types: anyInteger + "?:" + anyReal, usage: "real(4) rand(integer(4))"},
	"secnds": {types: "f32:" + anyReal, usage: "real(4) secnds(real(4))"},
	"srand":  {types: anyInteger + ":", usage: "srand(integer(4))"},
	"time":   {types: ":" + anyInteger, usage: "integer time()"},
	"time8":  {types: ":" + anyInteger, usage: "integer(8) time8()"},
	"unlink": {types: withStatus, usage: "integer unlink(name), or with a status of integer(4)"},
}

// extensionSymbol returns the function for calls of an extension with the given types. If the runtime has none, the name is a
// message, as in renamedFunctions.
func extensionSymbol(name string, calls []string) string {
	const remedy = "; declare it external if the program has its own"
	e, exists := extensions[name]
	if !exists {
		return fmt.Sprintf(`@"gfortran's %s is not available%s"`, name, remedy)
	}
	fits := regexp.MustCompile("^(" + e.types + ")$").MatchString
	if slices.ContainsFunc(calls, func(types string) bool { return !fits(types) }) {
		return fmt.Sprintf(`@"gfortran's %s needs other types or ranks, as in %s%s"`, name, e.usage, remedy)
	}
	return "@" + extensionPrefix + name
}

// These match lines of flang's earlier form of a file. If a call has other types than the first one of its procedure, flang
// converts the arguments or the procedure's address.
var (
	// The groups are the new value and its operation.
	definedValue = regexp.MustCompile(`^ +(%\w+)(?::\d+)? = (.*)`)
	// The group is the procedure.
	procedureAddress = regexp.MustCompile(`^fir\.address_of\((@_QP\w+)\)`)
	// The groups are the old value and its type.
	conversion = regexp.MustCompile(`^fir\.convert (%[\w#]+) : \((.*)\) -> `)
	// The group is the address of the string.
	stringWithLength = regexp.MustCompile(`^fir\.emboxchar (%[\w#]+)`)
	// The groups are the callee, the arguments, their types, and that of the result.
	earlierCall = regexp.MustCompile(`fir\.call ([@%]\w+)\((.*?)\).* : \((.*)\) -> (.*)`)

	// elementType matches the type of a variable, or of its elements. Only the space for a function's result shows a length.
	elementType = regexp.MustCompile(`char<1,\d+>|(char|index|logical|complex|type|proc|[if]\d+)\b`)
)

// origin describes what a value was before its conversions. It is empty for most values.
type origin struct {
	procedure string // of which it is the address
	kind      string // its type
}

func originOf(operation string, earlier map[string]origin) origin {
	if m := procedureAddress.FindStringSubmatch(operation); m != nil {
		return origin{procedure: m[1]}
	}
	if m := conversion.FindStringSubmatch(operation); m != nil {
		return origin{procedure: earlier[m[1]].procedure, kind: cmp.Or(earlier[m[1]].kind, m[2])}
	}
	if m := stringWithLength.FindStringSubmatch(operation); m != nil && isArray(earlier[m[1]].kind) {
		return earlier[m[1]]
	}
	return origin{}
}

func isArray(kind string) bool { return strings.Contains(kind, "!fir.array<") }

// callTypes returns the types of the calls of each external procedure, such as "i32 array char:f64", by the procedure's name.
func callTypes(earlier string) map[string][]string {
	calls := map[string][]string{}
	origins := map[string]origin{} // Other functions and regions use the same names again.
	for line := range strings.Lines(earlier) {
		if m := earlierCall.FindStringSubmatch(line); m != nil {
			if name, ok := strings.CutPrefix(cmp.Or(origins[m[1]].procedure, m[1]), "@_QP"); ok {
				calls[name] = append(calls[name], argumentTypes(m[2], m[3], origins)+":"+elementType.FindString(m[4]))
			}
		}
		if m := definedValue.FindStringSubmatch(line); m != nil {
			origins[m[1]] = originOf(m[2], origins)
		}
	}
	return calls
}

type procedureForm int

const (
	function procedureForm = iota
	subroutine
)

// formOf takes the types of a call. The result of a subroutine is the index of its alternate return, if it has any.
func formOf(types string) procedureForm {
	if strings.HasSuffix(types, ":") || strings.HasSuffix(types, ":index") {
		return subroutine
	}
	return function
}

// argumentTypes returns the types that the arguments of a call had before any conversion of their addresses.
func argumentTypes(arguments, types string, origins map[string]origin) string {
	kinds := strings.Split(types, ", ")
	for n, argument := range strings.Split(arguments, ", ") {
		if n < len(kinds) && strings.HasPrefix(origins[argument].kind, "!") {
			kinds[n] = origins[argument].kind
		}
	}
	for n, kind := range kinds {
		kinds[n] = elementType.FindString(kind)
		if isArray(kind) {
			kinds[n] += " array"
		}
	}
	return strings.Join(kinds, " ")
}
