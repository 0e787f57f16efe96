package link

import (
	"bytes"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// gateway/agent/sandbox/resumetest has the tests that run resumable modules.
func FuzzResumableModuleIsValid(f *testing.F) {
	for _, name := range []string{"echo", "listen", "remove"} {
		f.Add(program(f, name))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		bound, err := Bind(b, Settings{Resumable: true})
		if err != nil {
			t.Fatal(err)
		}
		form, err := Prepare(bound, false)
		if err != nil || !form.Program {
			return
		}
		if err := wasmbin.Try(func() { wasmbin.Decode(form.Metered, wasmbin.Dialect{}).Check() }); err != nil {
			t.Fatal(err)
		}
		if again, _ := Prepare(bound, false); !bytes.Equal(again.Metered, form.Metered) {
			t.Error("the module differs between two admissions")
		}
	})
}
