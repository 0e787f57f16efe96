package link

import (
	"encoding/binary"
	"regexp"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/internal/resume"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// workspaceGlobal is the name of the global with the address of package resume's workspace. It is exported and mutable
// so that wasm.Separate counts its value as state.
const workspaceGlobal = "__shardy_workspace"

const (
	invalidState = "the input is not a valid state of this program"
	invalidFrame = "the program has overwritten a saved call on its stack, or the input is not a valid state"
)

// pythonCalls matches the functions through which CPython commonly calls Python code. With all functions resumable, a
// runtime would compile twice as slowly, and that with pandas would be too large.
var pythonCalls = regexp.MustCompile(strings.Join([]string{
	`^_start$|^_?PyEval_(Eval|Vector)|^run_(mod|eval_code_obj)$|^_?PyRun_String`,
	`^_?Py(Object|Function|Vectorcall)_(Call|FastCall|Vectorcall|MakeTpCall)|^(callmethod|object_vacall)$`,
	`^(cfunction|method|partial|type|list|tuple|set|dict)_(vector)?call|^vectorcall_method$`,
	`^slot_tp_(call|init|new|iternext)$|^(wrapper_call|wrapperdescr_call|wrap_init|wrap_call)$`,
	`^gen_(send|iternext)|^PyGen_am_send$|^PyIter_(Next|Send)$|^(context_run|task_step.*|TaskStepMethWrapper_call)$`,
	`^builtin_(exec|eval|sum|next|min|max|any|all|sorted|__import__)$|^(min_max|functools_reduce)$`,
	`^(map|filter|zip|enum|islice|chain|starmap|accumulate)_next$|^_collections__count_elements$`,
	`^_?list_(extend|sort|__init__)|^_PyList_Extend$|^PySequence_(List|Tuple|Fast)$|^PyUnicode_Join$|^unicode_join$`,
	`^(make_new_set|set_update_.*|dict_update_arg|PyDict_MergeFromSeq2)$`,
	`^_?PyObject_(Generic)?GetAttr(WithDict)?$|^(property|slot_tp)_descr_get$|^_PyEval_UnpackIterable$`,
	`^(math_fsum|tuple_new_impl|deque_init|deque_extend(_impl)?)$`,
	// These are NumPy's fromiter and vectorize, and pandas' apply and map.
	`^(array_fromiter|PyArray_FromIter|ufunc_generic_(fast|vector)call|generic_wrapped_legacy_loop|PyUFunc_On_Om)$`,
	`^(PyUFunc_GenericFunctionInternal|try_trivial_single_output_loop|execute_ufunc_loop)$`,
	`^__pyx_p[fw]_6pandas_5_libs_3lib_\d+map_infer$`,
	`^__Pyx_(CyFunction_Vectorcall_FASTCALL_KEYWORDS|PyObject_FastCallDict)$`,
	`^PyImport_ImportModuleLevelObject$|^import_(name|find_and_load)$`,
}, "|"))

// hasWorkspace reports whether package resume will rewrite the program.
func (l *linker) hasWorkspace() bool { return l.settings.Resumable || l.savesCalls }

// addWorkspace places the workspace between the input and a moved stack. All addresses that the program sees thus stay
// the same, and it only runs out of memory a little earlier.
func (l *linker) addWorkspace() {
	if l.frozen {
		resume.Refuse(wasm.ErrComplex, "workers compute a model with their native code")
	}
	l.workspace = l.AddVariable(wasmbin.I32)
	l.Globals[l.workspace].Init = asm{}.I32(l.imageAddress() - l.stack.bytes - resume.WorkspacePages(l.size)<<16)
}

// describeResumable sets l.resumable, while the program still has its names.
func (l *linker) describeResumable() {
	if !l.hasWorkspace() {
		return
	}
	p := &resume.Program{
		Linked:    l.Module,
		Selected:  map[uint32]bool{},
		Segments:  l.settings.Resumable,
		Stacks:    l.describeStacks(),
		Depth:     l.depth,
		StartFuel: l.startFuel,
		Workspace: l.workspace,
		Refuse:    l.setCause(invalidState),
		HostState: asm{}.GetGlobal(l.state),
		HostImage: l.appendLoad(nil, addressWord),
	}
	if p.Stacks != nil {
		p.Refuse = l.setCause(invalidFrame)
	}
	for f, cost := range l.costs {
		p.Frames = append(p.Frames, resume.Frame{Cost: cost, Bytes: int(l.variableBytes(f))})
	}
	for _, s := range l.Data[:len(l.Data)-1] { // The last one is the image.
		if !s.Passive {
			p.DataEnd = max(p.DataEnd, uint32(s.End()))
		}
	}
	if l.isPythonRuntime() && p.Stacks == nil {
		for f, name := range l.FunctionNames() {
			if pythonCalls.MatchString(name) {
				p.Selected[l.finalIndex(f)] = true
			}
		}
	}
	l.resumable = p
}

// setCause returns code that records the cause of a failure. A text in the image would move the program's stack.
func (l *linker) setCause(text string) (b asm) {
	record := append(binary.LittleEndian.AppendUint32(nil, uint32(len(text))), text+"\x00\x00\x00"...)
	for at := 0; at+4 <= len(record); at += 4 {
		b = b.GetGlobal(l.state).Constant(wasmbin.I32, record[at:]).Store(wasmbin.I32, uint32(StateBytes-maxCause-4+at))
	}
	return b
}

func makeResumable(f Form, p resume.Program) Form {
	if p.Segments && f.Info.Class != wasm.Integer && !f.Canonical {
		resume.Refuse(wasm.ErrComplex, "it is admitted with --reviewed, so its NaNs would depend on the machine")
	}
	f.Metered, f.Originals = resume.Rewrite(f.Metered, p, Metering.Limits)
	f.Plain = f.Metered
	f.Resumable = p.Segments
	return f
}
