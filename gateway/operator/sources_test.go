package operator_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
)

func TestProgramSourceCountsAsStoredBytes(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	program := echoProgram(t, link.Settings{})
	m := mustAdmit(t, dial(w, "alice"), &admitRequest{Module: program})
	want := m.Size + uint64(len(program))
	if got, err := w.Deleter.Holdings().StoredBytes(t.Context(), "alice"); got != want || err != nil {
		t.Errorf("alice stores %d bytes, want %d: %v", got, want, err)
	}
}
