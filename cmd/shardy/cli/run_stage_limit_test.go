package cli

import (
	"regexp"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestStageAboveTheInputLimitFails(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	s.expect(t, 0, "max_input_bytes", "policy", "show")
	s.write("policy.json", regexp.MustCompile(`("max_input_bytes":\s*)"\d+"`).ReplaceAll([]byte(s.out), []byte(`$1"10"`)))
	s.expect(t, 0, "", "policy", "set", "policy.json", "--reason", "test", "--yes")
	s.write("in.txt", []byte("a\n"))
	s.write("title", []byte("123456789")) // The program puts it before its output.
	run := func(code int, want, feed string) {
		t.Helper()
		s.write("p.json", []byte(`{"input": "in.txt", "stages": [{"program": "program.wasm", "data": {"title": "title"}},
			{"program": "program.wasm", "feed": `+feed+`}]}`))
		s.expect(t, code, want, "run", "p.json", "--timeout", "15m")
	}
	run(1, "max_input_bytes is 10", `"each"`)
	run(1, "max_input_bytes is 10", `"gather"`)
	run(0, "123456789A", `"gather", "chunk-size": 10`)
}
