package workcmd

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestTableOfResumedSweepKeepsRaisedLimits(t *testing.T) {
	var got strings.Builder
	r := failureReport{
		app:      &core.App{Err: &got},
		pipeline: &operatorv1.Pipeline{Id: "p1", Failed: 1, Resumable: true, Resumptions: 1},
		typed:    &typedRun{},
		tasks:    4,
		attach:   "shardy run p.wasm --request-id r1",
	}
	r.printSweepSteps(true, raisedLimit{})
	want := "shardy pipeline resume p1 --max-failures 4 --detach && " + r.attach
	if !strings.Contains(got.String(), want) {
		t.Errorf("%q lacks %q", got.String(), want)
	}
}
