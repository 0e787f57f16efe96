package toolchain

import (
	"fmt"
	"slices"
	"strings"
)

// An internal procedure reaches its host's variables through a hidden parameter. To pass such a procedure as an argument, flang
// writes a trampoline: code on the stack that supplies this parameter. WebAssembly cannot create code, so each procedure gets a
// fixed number of stubs instead, which take the parameter from their own closures. The call that passes the procedure reserves a
// closure until it returns.

// maxClosures is the number of calls that can have passed one procedure at the same time, by recursion or in threads.
const maxClosures = 128

// nestedParameter begins the hidden parameter. WebAssembly refuses the attribute, so forC replaces it with one that has no effect.
const nestedParameter = "ptr nest"

// replaceTrampoline returns the line that replaces a call of one of LLVM's two intrinsics. The first fills a buffer, and the
// second returns the pointer to call.
func (e *fortranEditor) replaceTrampoline(call signature) string {
	if len(call.parameters) == 1 {
		return strings.Replace(call.start, "call ", "load ptr, ", 1) + call.parameters[0]
	}
	if len(call.parameters) != 3 {
		return call.String()
	}
	buffer, name, variables := call.parameters[0], strings.TrimPrefix(call.parameters[1], "ptr "), call.parameters[2]
	e.addStubs(e.procedures[name])
	e.declare("i64 @__shardy_fortran_bind(ptr, i64, ptr, ptr)")
	e.declare("void @__shardy_fortran_unbind(ptr, i64, ptr)")
	if e.current.frame == "" {
		e.current.frame = e.temporary("i8")
	}
	closures := fmt.Sprintf("ptr %s.closures, i64 %d, ptr %s", name, maxClosures, e.current.frame)
	if unbind := "  call void @__shardy_fortran_unbind(" + closures + ")"; !slices.Contains(e.current.exit, unbind) {
		e.current.exit = append(e.current.exit, unbind)
	}
	value := "%" + e.newName()
	e.emit("%s.index = call i64 @__shardy_fortran_bind(%s, %s)", value, closures, variables)
	e.emit("%s.entry = getelementptr ptr, ptr %s.stubs, i64 %[1]s.index", value, name)
	e.emit("%s = load ptr, ptr %[1]s.entry", value)
	return fmt.Sprintf("  store ptr %s, %s, align 1", value, buffer)
}

// addStubs defines the closures and the stubs of a procedure, unless they exist. A closure is two pointers, of which the first
// is the hidden parameter.
func (e *fortranEditor) addStubs(s signature) {
	if e.declared[s.name] {
		return
	}
	e.declared[s.name] = true
	hidden := slices.IndexFunc(s.parameters, func(p string) bool { return strings.HasPrefix(p, "ptr inreg") })
	own, arguments := slices.Clone(s.parameters), slices.Clone(s.parameters)
	if hidden >= 0 {
		own = slices.Delete(own, hidden, hidden+1)
		arguments[hidden] = "ptr inreg %variables"
	}
	call := fmt.Sprintf("call %s %s(%s) noinline", s.result, s.name, strings.Join(arguments, ", "))
	body := fmt.Sprintf("%%result = %s\n  ret %s %%result", call, s.result)
	if s.result == "void" {
		body = call + "\n  ret void"
	}
	var stubs []string
	for n := range maxClosures {
		stubs = append(stubs, fmt.Sprintf("ptr %s.stub%d", s.name, n))
		fmt.Fprintf(&e.added, "define internal %s %s.stub%d(%s) nounwind {\nstart:\n", s.result, s.name, n, strings.Join(own, ", "))
		fmt.Fprintf(&e.added, "  %%variables = load ptr, ptr getelementptr ([2 x ptr], ptr %s.closures, i64 %d)\n  %s\n}\n", s.name, n, body)
	}
	fmt.Fprintf(&e.added, "%s.closures = internal global [%d x [2 x ptr]] zeroinitializer\n", s.name, maxClosures)
	fmt.Fprintf(&e.added, "%s.stubs = internal constant [%d x ptr] [%s]\n", s.name, maxClosures, strings.Join(stubs, ", "))
}
