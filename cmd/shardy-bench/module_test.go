package main

import (
	"bytes"
	"crypto/sha256"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// loadInSandbox meters a module and loads it into a sandbox that lasts until the test ends.
func loadInSandbox(t *testing.T, code string) (*sandbox.Sandbox, [32]byte) {
	t.Helper()
	module, err := wasm.Rewrite([]byte(code), wasm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { box.Close() })
	name := sha256.Sum256(module)
	if err := box.Load(t.Context(), name, module); err != nil {
		t.Fatal(err)
	}
	return box, name
}

// TestNativeRunnerMatchesModule checks that the native runner returns the module's real result, so
// that the referee confirms it.
func TestNativeRunnerMatchesModule(t *testing.T) {
	box, name := loadInSandbox(t, head)
	input := make([]byte, payloadSize)
	fillPayload(7, input)
	want, err := box.Run(t.Context(), sandbox.Task{Module: name, Input: input, FuelLimit: 10 * headFuel})
	if err != nil || want.Status != sandbox.OK {
		t.Fatalf("%+v, %v", want, err)
	}
	got, err := native{}.Run(t.Context(), agent.Task{Job: "a job", Input: input})
	if err != nil || got.Status != eventv1.ResultStatus_RESULT_STATUS_OK || got.Fuel != want.FuelUsed || !bytes.Equal(got.Output, want.Output) {
		t.Errorf("native runner returned %+v, %v; the module returned %+v", got, err, want)
	}
}
