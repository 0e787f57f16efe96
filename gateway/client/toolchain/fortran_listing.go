package toolchain

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// This file edits flang's listing for AArch64, so that it compiles for wasm64 and behaves as gfortran's code does. The functions
// that it adds calls to are in support.c of the recipe "fortran".

// fortranSection is a custom section that marks an object as Fortran.
const fortranSection = "shardy.fortran"

// mainProgram is the function of a main program.
const mainProgram = "@_QQmain"

var (
	errExtendedReal = errors.New("real(10) is not available: use real(16), or selected_real_kind")
	errHalfReal     = errors.New("real(2) and real(3) are not available: flang chooses them for real_kinds(1), and for selected_real_kind " +
		"with fewer than 4 digits or with only a range, where gfortran has real(4); ask for 6 digits")
	errWideInteger = errors.New("a derived type cannot have a component of integer(16), which WebAssembly aligns differently")
)

// renamedFunctions replaces functions of the C library. The linker reports those with a message as their name, and only if the
// program can reach them.
var renamedFunctions = strings.NewReplacer(
	"@__divsc3(", "@__shardy_fortran_divsc3(", "@__divdc3(", "@__shardy_fortran_divdc3(", "@__divtc3(", "@__shardy_fortran_divtc3(",
	"@llvm.lround.", "@shardy.lround.",
	"@fetestexcept(", `@"ieee_get_flag is not available, because WebAssembly records no floating-point exceptions"(`,
	"@llvm.set.rounding(", `@"ieee_set_rounding_mode is not available, because WebAssembly always rounds to the nearest"(`,
)

// With default integers of 8 bytes, flang also gives those to the function main.
var narrowedMain = strings.NewReplacer(
	"define i64 @main(i64 ", "define i32 @main(i32 ", "@_FortranAProgramStart(i64", "@_FortranAProgramStart(i32",
	"@_FortranAProgramEndStatement()\n  ret i64 0", "@_FortranAProgramEndStatement()\n  ret i32 0",
)

// A procedure is the definition of a function in a listing.
type procedure struct {
	signature
	entry []string // instructions that are added at its start
	body  []string
	exit  []string // instructions that are added before each return
	frame string   // an address that identifies one call, once it is needed
}

type fortranEditor struct {
	*listingEditor
	fortranOptions
	procedures map[string]signature // by name
	paths      map[string]string    // the constants that may name a source file, with that file's base name
	aliases    aliasTags
	current    procedure
}

func adaptFortran(listing string, o fortranOptions) (string, error) {
	if slices.Contains(o.flang, "-fdefault-integer-8") {
		listing = narrowedMain.Replace(listing)
	}
	e := fortranEditor{
		listingEditor: newListingEditor(listing, "fortran"), fortranOptions: o,
		procedures: map[string]signature{}, paths: map[string]string{}, aliases: newAliasTags(listing),
	}
	lines := strings.Split(listing, "\n")
	for _, line := range lines {
		if err := checkFortranTypes(line); err != nil {
			return "", err
		}
		if s, ok := parseSignature(line); ok && s.isDefinition() {
			e.procedures[s.name] = s.forC()
		}
	}
	for len(lines) > 0 {
		end := 1
		if s, ok := parseSignature(lines[0]); ok && s.isDefinition() && slices.Contains(lines, "}") {
			end = slices.Index(lines, "}") + 1
			e.editProcedure(s, lines[1:end-1])
		} else {
			e.out.WriteString(e.editGlobal(lines[0]) + "\n")
		}
		lines = lines[end:]
	}
	// As with gfortran, the main program's -std=legacy lets all files write after the end of a file; see statement.cpp of the recipe.
	if _, isMain := e.procedures[mainProgram]; isMain && o.standard == "legacy" {
		fmt.Fprintln(&e.added, "@__shardy_fortran_is_legacy = hidden global i8 1")
	}
	const afterOtherSections = 9
	return adaptListing(withAgreeingCalls(e.finish())) + e.aliases.added.String() + customSection(afterOtherSections, fortranSection, " "), nil
}

// halfType matches an instruction with a real number of 2 bytes. The name of a variable follows % or @.
var halfType = regexp.MustCompile(`^  (.*[ ({])?(half|bfloat)\b`)

func checkFortranTypes(line string) error {
	code, _, _ := strings.Cut(line, `"`)
	switch {
	case strings.Contains(code, "x86_fp80") && !strings.Contains(code, " = external "):
		return errExtendedReal
	case (strings.Contains(code, "half") || strings.Contains(code, "bfloat")) && halfType.MatchString(code):
		return errHalfReal
	case strings.Contains(code, " = type ") && strings.Contains(code, " i128"):
		return errWideInteger
	}
	return nil
}

var (
	// The groups are the name and the linkage of a variable that is not flang's own, whose names begin with _Q or a dot.
	externalVariable = regexp.MustCompile(`^@([a-zA-Z_][\w$]*) = (common )?global `)
	// The groups are the name of a string and the absolute path in it.
	pathConstant = regexp.MustCompile(`^(@_QQclX\w+) = linkonce constant \[\d+ x i8\] c"((?:/|\w:).*)\\00"`)
	// The groups are the integer's type and the float's.
	roundDeclaration = regexp.MustCompile(`^declare (i32|i64) @shardy\.lround\.\w+\.f\d+\((float|double)\)`)
	nativeAttribute  = regexp.MustCompile(`"(target-cpu|tune-cpu|target-features|frame-pointer)"="[^"]*"`)
)

// editGlobal edits a line outside the procedures.
func (e *fortranEditor) editGlobal(line string) string {
	switch word, _, _ := strings.Cut(line, " "); {
	case word == "target":
		return ""
	case word == "attributes":
		return nativeAttribute.ReplaceAllString(line, "nounwind")
	case word == "declare":
		return editDeclaration(renamedFunctions.Replace(line))
	}
	if m := pathConstant.FindStringSubmatch(line); m != nil {
		e.paths[m[1]] = path.Base(strings.ReplaceAll(m[2], `\\`, "/"))
	}
	m := externalVariable.FindStringSubmatch(line)
	if m == nil || strings.HasPrefix(m[1], "_Q") {
		return line
	}
	// A native linker takes a BLOCK DATA from an archive although nothing calls it. Each block therefore refers to a symbol that
	// only such a file defines. The linker removes the reference before it looks for undefined symbols.
	if m[2] != "" {
		return fmt.Sprintf("%s\n@%s.data = external global i8\n@%[2]s.user = weak hidden constant ptr @%[2]s.data", line, m[1])
	}
	return fmt.Sprintf("%s, section \"%s%s\"\n@%[3]s.data = hidden constant i8 0", line, blockSectionPrefix, m[1])
}

func editDeclaration(line string) string {
	s, ok := parseSignature(line)
	if !ok {
		return line
	}
	m := roundDeclaration.FindStringSubmatch(line)
	if m == nil {
		return s.forC().String()
	}
	// LLVM would call lround with the wrong type of result. Adding the largest number below 1/2 rounds every value correctly.
	half := map[string]string{"float": "0x3FDFFFFFE0000000", "double": "0x3FDFFFFFFFFFFFFF"}[m[2]]
	return fmt.Sprintf(`define internal %[1]s %[2]s(%[3]s %%x) alwaysinline nounwind {
  %%negative = fcmp olt %[3]s %%x, 0.0
  %%negated = fneg %[3]s %[4]s
  %%half = select i1 %%negative, %[3]s %%negated, %[3]s %[4]s
  %%sum = fadd %[3]s %%x, %%half
  %%long = fptosi %[3]s %%sum to i64
  %%result = %[5]s i64 %%long to %[1]s
  ret %[1]s %%result
}`, m[1], s.name, m[2], half, map[string]string{"i32": "trunc", "i64": "bitcast"}[m[1]])
}

func (e *fortranEditor) emit(format string, args ...any) {
	e.current.body = append(e.current.body, "  "+fmt.Sprintf(format, args...))
}

// temporary returns the address of a new variable in the current procedure's frame.
func (e *fortranEditor) temporary(kind string) string {
	name := "%" + e.newName()
	e.current.entry = append(e.current.entry, fmt.Sprintf("  %s = alloca %s", name, kind))
	return name
}

func (e *fortranEditor) editProcedure(s signature, lines []string) {
	s.end = strings.Replace(s.end, ")", ") noredzone", 1) // clang adds this attribute of threadFlags only to its own listings.
	e.current = procedure{signature: s}
	lines, scopes := e.aliases.withScopes(lines)
	if scopes != "" {
		e.declare("void @llvm.experimental.noalias.scope.decl(metadata)")
	}
	inFirstBlock := true
	for n, line := range lines {
		isLabel := line != "" && line[0] != ' '
		inFirstBlock = inFirstBlock && (n == 0 || !isLabel)
		e.editInstruction(renamedFunctions.Replace(line), inFirstBlock)
	}
	p := e.current
	fmt.Fprintln(&e.out, p.forC())
	if len(p.body) > 0 && !strings.HasPrefix(p.body[0], " ") { // The first block has a label.
		fmt.Fprintln(&e.out, p.body[0])
		p.body = p.body[1:]
	}
	e.out.WriteString(scopes)
	for _, line := range slices.Concat(p.entry, p.body) {
		if strings.HasPrefix(line, "  ret ") {
			line = strings.Join(append(slices.Clone(p.exit), line), "\n")
		}
		fmt.Fprintln(&e.out, line)
	}
	fmt.Fprintln(&e.out, "}")
}

// The groups are the name and the type of a variable of the program, as opposed to a descriptor, for which flang gives no count.
var localVariable = regexp.MustCompile(`^  (%\S+) = alloca (.*), i64 1, align \d+$`)

func (e *fortranEditor) editInstruction(line string, inFirstBlock bool) {
	line = e.loadComplexParameters(line)
	if m := localVariable.FindStringSubmatch(line); m != nil && inFirstBlock {
		e.placeLocal(line, m[1], m[2])
		return
	}
	if strings.HasPrefix(line, "  ret "+stringResult) {
		line = "  ret {} zeroinitializer"
	}
	if call, ok := parseSignature(line); ok {
		line = e.editCall(call)
	}
	e.current.body = append(e.current.body, line)
}

// placeLocal keeps a large variable off the stack. It also zeroes every number: a program that forgets to do so often works
// with gfortran, whereas LLVM would remove the code that reads it.
func (e *fortranEditor) placeLocal(line, name, kind string) {
	size, _ := e.types().sizeOf(kind)
	isLarge := size > e.maxStackBytes
	var blanks uint64
	if byteArray.MatchString(kind) {
		blanks = -size % hollerithWord
	}
	switch {
	case isLarge:
		state := "@" + e.newName()
		fmt.Fprintf(&e.added, "%s = internal global { ptr, i8 } zeroinitializer\n", state)
		e.declare("noalias ptr @__shardy_fortran_take_local(ptr, i64)")
		e.declare("void @__shardy_fortran_return_local(ptr, ptr)")
		e.emit("%s = call ptr @__shardy_fortran_take_local(ptr %s, i64 %d)", name, state, size+blanks)
		e.current.exit = append(e.current.exit, fmt.Sprintf("  call void @__shardy_fortran_return_local(ptr %s, ptr %s)", state, name))
	case blanks > 0:
		e.emit("%s = alloca [%d x i8], align %d", name, size+blanks, hollerithWord)
	default:
		e.current.body = append(e.current.body, line)
	}
	if blanks > 0 {
		e.padString(name, size, blanks)
	}
	switch isNumber := !strings.ContainsAny(kind, "[{%"); {
	case isNumber && !isLarge:
		e.emit("store %s zeroinitializer, ptr %s", kind, name)
	case e.zeroLocals, e.current.name == mainProgram && !isLarge: // The variables of the main program are static in gfortran.
		e.declare("void @llvm.memset.p0.i8.i64(ptr, i8, i64, i1)") // LLVM corrects the name, which the listing may have declared.
		e.emit("call void @llvm.memset.p0.i8.i64(ptr %s, i8 0, i64 %d, i1 false)", name, size)
	}
}

// hollerithWord is the size of the widest default integer, in bytes.
const hollerithWord = 8

var byteArray = regexp.MustCompile(`^\[\d+ x i8\]$`)

// padString fills the rest of a string's last word with blanks. gfortran does so for a Hollerith argument, which the callee reads
// as numbers. flang passes a local copy, and the listing does not tell that from other strings.
func (e *fortranEditor) padString(name string, size, blanks uint64) {
	end := "%" + e.newName()
	e.emit("%s = getelementptr i8, ptr %s, i64 %d", end, name, size)
	e.emit(`store [%d x i8] c"%s", ptr %s`, blanks, strings.Repeat(" ", int(blanks)), end)
}

// loadComplexParameters inserts a load for each use of a parameter that is now passed by its address.
func (e *fortranEditor) loadComplexParameters(line string) string {
	for _, parameter := range e.current.parameters {
		kind := complexValue.FindString(parameter)
		if kind == "" {
			continue
		}
		for _, next := range []string{",", ")"} {
			if strings.Contains(line, parameter+next) {
				loaded := "%" + e.newName()
				e.emit("%s = load %s, ptr%s", loaded, kind, parameter[len(kind):])
				line = strings.ReplaceAll(line, parameter+next, kind+" "+loaded+next)
			}
		}
	}
	return line
}

func (e *fortranEditor) editCall(call signature) string {
	switch {
	case call.name == "@llvm.init.trampoline" || call.name == "@llvm.adjust.trampoline":
		return e.replaceTrampoline(call)
	case call.name == "@malloc" && e.zeroLocals: // It may allocate an automatic array.
		e.declare("ptr @__shardy_allocate(i64)")
		call.name = "@__shardy_allocate"
	case strings.HasPrefix(call.name, "@_Fortran"):
		e.hideDirectories(call.parameters)
	}
	for n, argument := range call.parameters {
		if kind := complexValue.FindString(argument); kind != "" {
			address := e.temporary(kind)
			e.emit("store %s, ptr %s", argument, address)
			call.parameters[n] = "ptr " + address
		}
	}
	return call.forC().String()
}

// hideDirectories replaces the absolute path that flang passes for the runtime's messages, so that a program is the same wherever
// it is built. Unlike a string of the program, such a path is followed by a 32-bit line number, or ends the arguments.
func (e *fortranEditor) hideDirectories(arguments []string) {
	for n, argument := range arguments {
		name := strings.TrimPrefix(argument, "ptr ")
		base, isPath := e.paths[name]
		if !isPath || n+1 < len(arguments) && !strings.HasPrefix(arguments[n+1], "i32 ") {
			continue
		}
		arguments[n] += ".base"
		if !e.declared[name] {
			e.declared[name] = true
			// The listing writes a special byte as a backslash and two digits.
			length := len(base) - 2*strings.Count(base, `\`) + 1
			fmt.Fprintf(&e.added, "%s.base = private unnamed_addr constant [%d x i8] c\"%s\\00\"\n", name, length, base)
		}
	}
}
