package referee

import (
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/x/sample"
)

func TestSamplesShareWhatOtherRunsLeave(t *testing.T) {
	r, chunk := newEndless(t)
	run := func(used time.Duration) sample.Answer {
		return r.RunSample(t.Context(), t.Context(), sample.Request{Spec: chunk(1000), Used: used})
	}
	r.budget.spend(40 * time.Second)
	if a := run(time.Hour); a.Ruling != nil || a.Wait == 0 {
		t.Errorf("a sample that has used much: %+v, want a wait", a)
	}
	if a := run(0); a.Ruling.GetFuel() != 1000 || a.Used == 0 {
		t.Errorf("a new sample: %+v, want a result", a)
	}
	r.budget.rest.spend(time.Hour)
	if a := run(0); a.Ruling != nil {
		t.Errorf("a sample ran without a budget: %+v", a)
	}
	if got := r.RunShort(t.Context(), chunk(1000), true); got.GetFuel() != 1000 {
		t.Errorf("the debts of samples stopped another check: %v", got)
	}
}

func TestLongChunkOfASampleIsComputed(t *testing.T) {
	r, chunk := newEndless(t)
	r.shortRun = time.Millisecond
	if a := r.RunSample(t.Context(), t.Context(), sample.Request{Spec: chunk(1e14)}); a.Ruling != nil || !a.Long {
		t.Errorf("in the short sandbox: %+v", a)
	}
	if a := r.RunSample(t.Context(), t.Context(), sample.Request{Spec: chunk(1e8), Long: true}); a.Ruling.GetFuel() != 1e8 {
		t.Errorf("in the long sandbox: %+v", a)
	}
}
