package wasmcmd

import (
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// A stackTrace lists the program's functions that were active when it crashed or ran out of fuel, innermost first.
type stackTrace struct {
	functions           []string
	stripped, truncated bool
}

// newStackTrace names the frames of a result, given the program as it was before linking.
func newStackTrace(program []byte, originals map[uint32]uint32, res sandbox.Result) (t stackTrace) {
	if len(res.Trace) == 0 || strings.HasPrefix(res.Detail, "exit status ") || !link.IsProgram(program) {
		return t
	}
	m, err := wasmbin.Catch(func() *wasmbin.Module { return wasmbin.Decode(program, wasmbin.Dialect{Exceptions: true}) })
	if err != nil {
		return t
	}
	names := m.FunctionNames()
	t.stripped = len(names) == 0
	t.truncated = len(res.Trace) == sandbox.MaxTrace
	for _, f := range res.Trace {
		if original, isCopy := originals[f]; isCopy {
			f = original
			t.truncated = true // Its callers have been saved.
		}
		if int(f) >= len(m.Functions) { // Admission has added the function.
			continue
		}
		index := m.IndexOf(int(f)) // Linking has removed the imports.
		name := fmt.Sprintf("%.300s", names[index])
		if name == "" {
			name = fmt.Sprint("function ", index)
		}
		t.functions = append(t.functions, name)
	}
	return t
}

func (t stackTrace) print(a *core.App) {
	if len(t.functions) == 0 {
		return
	}
	a.Logf("stack trace, innermost call first:")
	for rest := t.functions; len(rest) > 0; {
		calls := 1
		for calls < len(rest) && rest[calls] == rest[0] {
			calls++
		}
		line := core.OneLine(rest[0])
		if calls > 1 {
			line += fmt.Sprintf(" (%d calls)", calls)
		}
		a.Logf("  %s", line)
		rest = rest[calls:]
	}
	if t.truncated {
		a.Logf("  ... (the trace omits the outer calls)")
	}
	if t.stripped {
		a.Logf("the program has no function names: build it with -g, and without -s or strip")
	}
}
