package sandbox

import (
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/internal/native"
)

func TestFallbackIsLoggedOnceForAllSandboxes(t *testing.T) {
	soaktest.SkipShort(t)
	known := networkModule(t)
	other, _, _ := wasm.Reusable(known, wasm.Limits{}) // This adds a function.
	var text strings.Builder
	log := slog.New(slog.NewTextHandler(&text, nil))
	for range 2 {
		s := open(t, Config{Log: log})
		for _, module := range [][]byte{known, other, other} {
			checkWeight(t, s, load(t, s, module), 1, 1)
		}
		checkUsable(t, s)
	}
	cause, want := native.UnknownCode, 1
	if vectorLevel() == 0 {
		cause, want = native.NoVectors, 2
	}
	if strings.Count(text.String(), "\n") != want || strings.Count(text.String(), cause.String()) != want {
		t.Errorf("want %d lines with %q, got:\n%s", want, cause, &text)
	}
}

func TestEngineReportsNaNs(t *testing.T) {
	soaktest.SkipShort(t)
	c := newComparison(t, interpreter.Networks)
	const nan = 0x7fc00000
	plan := testPlan(softmaxCode, 1, rand.New(rand.NewPCG(1, 1)), func(int, []int) {})
	for i := planWorkAt; i < len(plan); i++ {
		plan[i] = nan
	}
	c.run(t, plan, 1e8, func(memory) {})
	if got := c.engines[1].fallbacks(runRequest{module: c.name}); got != native.SpecialValues {
		t.Errorf("the causes are %b, want %b", got, native.SpecialValues)
	}
}
