package cli

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// submittedSpec runs a command that prints a pipeline's ID, and returns that pipeline's spec.
func (s *script) submittedSpec(line string) *eventv1.PipelineSpec {
	s.t.Helper()
	s.check(line, core.ExitOK, "")
	for record, err := range s.world.Log.Read(s.t.Context(), "pipeline-"+firstWord(s.out), events.Span{}) {
		if err != nil {
			s.t.Fatal(err)
		}
		fact, err := events.Decode(record)
		if submitted, ok := fact.(*eventv1.PipelineSubmitted); ok && err == nil {
			return submitted.Spec
		}
	}
	s.t.Fatalf("%s submitted no pipeline", line)
	return nil
}

func TestStagesHaveTheirOwnSettings(t *testing.T) {
	s := newScript(t)
	s.write("in", []byte("a\n"))
	spec := s.submittedSpec("run program.wasm --arg quiet --memory 128 --max-output 99 --priority 3 --then program.wasm --reduce echo.wasm --input in --detach")
	var got []string
	for _, stage := range spec.Stages {
		w := stage.Template
		got = append(got, fmt.Sprint(stage.Name, " ", core.EnumName(stage.Feed), " ", w.FuelLimit, w.MinMemoryBytes >= 128<<20, w.Output.GetMaxBytes() == 99, w.Priority))
	}
	want := fmt.Sprintf("run unspecified %d true true 3|program.wasm each %[1]d false false 3|echo.wasm reduce 1000000000 false false 3", submit.ProgramFuel)
	if strings.Join(got, "|") != want || string(spec.Stages[0].Template.Module) == string(spec.Stages[1].Template.Module) {
		t.Errorf("got %q, want %s and different modules", got, want)
	}
	for _, stage := range s.submittedSpec("run echo.wasm --then program.wasm --fuel 2e11 --input in --detach").Stages {
		if stage.Template.FuelLimit != 2e11 {
			t.Errorf("stage %s has the fuel limit %d", stage.Name, stage.Template.FuelLimit)
		}
	}
}

func TestBadStageIsRefusedBeforeSubmission(t *testing.T) {
	s := newScript(t)
	s.write("in", []byte("a\n"))
	s.check("run echo.wasm --input in --then in", core.ExitRefused, "in: ")
	s.check("run echo.wasm --input in --then missing.wasm", core.ExitNotFound, "missing.wasm")
	s.check("run echo.wasm --input in --reduce echo.wasm --then echo.wasm", core.ExitUsage, "must be the last stage")
	s.check("run echo.wasm --input in --reduce echo.wasm --reduce echo.wasm", core.ExitUsage, "must be the last stage")
	s.check("run echo.wasm --input in"+strings.Repeat(" --then echo.wasm", 16), core.ExitUsage, "at most 16")
	s.check("run echo.wasm --input in --then program.wasm -o program.wasm", core.ExitUsage, "would overwrite")
	s.expectNothingSubmitted()
}

func TestCommandForDirectoryWorks(t *testing.T) {
	s := newScript(t)
	s.write("my photos/a", []byte("A"))
	s.expect(t, core.ExitUsage, "is a directory", "run", "echo.wasm", "--input", "my photos/", "--split", "lines", "--then", "echo.wasm",
		"--hidden", "--token", "root", "--timeout", "5m")
	_, advice, _ := strings.Cut(s.err, ": shardy ")
	advice, _, _ = strings.Cut(advice, "\n")
	if code := s.shardy(s.words(advice)); code != core.ExitOK || s.read("my photos-out/a") != "A" || strings.Contains(advice, "root") {
		t.Errorf("%s: exit code %d, %s", advice, code, s.err)
	}
}

func TestHexNameInRequestIsExplained(t *testing.T) {
	s := newScript(t)
	module := s.world.Module(t)
	request := func(name string) {
		s.write("request.json", fmt.Appendf(nil, `{"spec": {"stages": [{"template": {"module": %q, "fuelLimit": 1000}}]}, "inputs": [{"data": "YQ=="}]}`, name))
	}
	request(core.Hex(module))
	s.check("pipeline submit request.json", core.ExitUsage, "write "+base64.StdEncoding.EncodeToString(module))
	request(base64.StdEncoding.EncodeToString(module))
	s.check("pipeline submit request.json", core.ExitOK, "")
}
