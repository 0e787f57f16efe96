package runtime_test

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/resumetest"
)

func TestMain(m *testing.M) {
	sandbox.ServeChild()
	m.Run()
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// record encodes a record of shardy_runner/protocol.py.
func record(kind byte, name string, data []byte) []byte {
	b := append(binary.LittleEndian.AppendUint32([]byte{kind}, uint32(len(name))), name...)
	return append(binary.LittleEndian.AppendUint32(b, uint32(len(data))), data...)
}

// Only the functions that package link lists are resumable. A stop is late if a common call passes through another.
func TestScriptRunsInSegments(t *testing.T) {
	soaktest.NeedExtra(t, soaktest.Variable("PYTHON_RUNTIME"))
	program := must(os.ReadFile(filepath.Join(os.Getenv("PYTHON_RUNTIME"), "python.wasm")))
	library := must(os.ReadFile(filepath.Join(os.Getenv("PYTHON_RUNTIME"), "lib.zip")))
	settings := link.Settings{Memory: 128 << 20, Files: []link.File{{Name: "lib.zip", Shared: uint32(len(library))}}}
	run := resumetest.Fastest(t)
	initialiser := must(link.Initialiser(must(link.Bind(program, settings))))
	state := run(initialiser.Metered, slices.Concat(library, []byte(link.InitialiserInput)), resumetest.Fuel)

	job := resumetest.NewJob(t, must(link.Snapshot(program, state.Output)), settings)
	script := record('F', "main.py", must(os.ReadFile("testdata/segment_cases.py")))
	job.Shared = slices.Concat(library, script, record('J', "", []byte(`{"mode": "script", "main": "main.py"}`)))
	c := job.Compare(t, 120, run)
	t.Logf("%v; the module grows from %d to %d KiB", c, len(job.Ordinary)>>10, len(job.Resumable)>>10)
	if c.Status != sandbox.OK || c.Delay > c.FuelUsed/60 { // Each case takes about a thirtieth of the fuel.
		t.Errorf("the script has failed, or has stopped late: %s", c.Errors)
	}
	if !wasm.Portable(job.Resumable) {
		t.Error("the module is too large to be portable")
	}
}
