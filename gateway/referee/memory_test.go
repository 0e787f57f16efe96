package referee

import (
	"context"
	"iter"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// newLarge is like newEndless, and also returns a job whose module counts as 2 GiB.
func newLarge(t *testing.T) (r *Referee, small *eventv1.JobSpec, large func(fuel uint64) *eventv1.JobSpec) {
	t.Helper()
	r, chunk := newEndless(t)
	module, err := wasm.Rewrite([]byte(strings.Replace(endless, "\x05\x04\x01\x01\x01\x01", "\x05\x04\x01\x01\x02\x02", 1)), wasm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	name := r.blobs.(memoryStore).mustPut(module).Sha256
	if kind := r.kindOf(t.Context(), &eventv1.JobSpec{Module: name, Input: chunk(1).Input}); kind.memory != 2<<16 {
		t.Fatalf("a module of two pages has %d bytes", kind.memory)
	}
	r.kinds.Add([32]byte(name), moduleKind{memory: 2 << 30})
	return r, chunk(1000), func(fuel uint64) *eventv1.JobSpec {
		return &eventv1.JobSpec{Module: name, Input: chunk(fuel).Input, FuelLimit: fuel}
	}
}

func TestLargeRunsShareTheMemoryAndDisputesComeFirst(t *testing.T) {
	r, small, large := newLarge(t)
	r.idle = &idleCores{count: 2, free: []*sandbox.Sandbox{newSandbox(t), newSandbox(t)}, enabled: func() bool { return true }}
	ctx := t.Context()
	begun := make(chan struct{})
	answer := make(chan sample.Answer, 1)
	go func() {
		a, _ := r.RunIdle(ctx, ctx, sample.Request{Spec: large(1e14), Long: true, Begins: func() { close(begun) }})
		answer <- a
	}()
	<-begun
	if got := r.RunShort(ctx, large(1000), false); got != nil {
		t.Errorf("a second large run in the short sandbox: %v", got)
	}
	if a := r.RunSample(ctx, ctx, sample.Request{Spec: large(1000)}); a.Ruling != nil || !a.Long || a.Used != 0 {
		t.Errorf("a second large sample: %+v", a)
	}
	if a, ok := r.RunIdle(ctx, ctx, sample.Request{Spec: large(1000), Long: true}); ok {
		t.Errorf("a second large sample on an idle core: %+v", a)
	}
	if got := r.RunShort(ctx, small, false); got.GetFuel() != 1000 {
		t.Errorf("a small run: %v", got)
	}
	if got := r.RunLong(ctx, large(1000)); got.GetFuel() != 1000 {
		t.Errorf("a large dispute: %v", got)
	}
	if a := <-answer; a.Ruling != nil || !a.Interrupted {
		t.Errorf("the sample on the idle core: %+v", a)
	}
	if a := r.RunSample(ctx, ctx, sample.Request{Spec: large(1000)}); a.Ruling.GetFuel() != 1000 {
		t.Errorf("a large sample that is alone: %+v", a)
	}
}

func TestLargeRunFreesTheSharedDataOfOtherSandboxes(t *testing.T) {
	r, small, large := newLarge(t)
	r.RunLong(t.Context(), small)
	data := &sandbox.Shared{Name: [32]byte{1}, Size: maxKeptBytes + 1, Load: func(context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) { yield(make([]byte, maxKeptBytes+1), nil) }
	}}
	if _, err := r.longBox.Run(t.Context(), sandbox.Task{Module: [32]byte(small.Module), Shared: data, FuelLimit: 1000}); err != nil {
		t.Fatal(err)
	}
	r.RunShort(t.Context(), small, false)
	if len(r.longBox.PIDs()) == 0 {
		t.Error("a small run has ended the other sandbox's process")
	}
	r.RunShort(t.Context(), large(1000), false)
	if len(r.longBox.PIDs()) != 0 {
		t.Error("the other sandbox keeps its data")
	}
}
