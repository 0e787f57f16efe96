package cli

import (
	"crypto/sha256"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestStageAboveTheInputLimitFails(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	output := make([]byte, 16<<20+1)
	if _, err := s.world.Blobs.Put(t.Context(), output); err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(output)
	s.world.Do(func(w *operatortest.World, task actors.Task) {
		w.Return(task, eventv1.ResultStatus_RESULT_STATUS_OK, &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(output))})
	})
	s.world.LimitStageInputs(16 << 20)
	s.write("in.txt", []byte("a\n"))
	run := func(code int, want, feed string) {
		t.Helper()
		const stage = `"program": "echo.wasm", "max-output": 20000000`
		s.write("p.json", []byte(`{"input": "in.txt", "stages": [{`+stage+`}, {`+stage+`, "feed": `+feed+`}]}`))
		s.expect(t, code, want, "run", "p.json", "-o", "out", "--timeout", "15m")
	}
	run(1, "max_input_bytes is 16777216", `"each"`)
	run(1, "max_input_bytes is 16777216", `"gather"`)
	run(0, "2/2 verified", `"gather", "chunk-size": 16777216`)
}
