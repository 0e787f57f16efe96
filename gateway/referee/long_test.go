package referee

import (
	"context"
	"syscall"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// endless is a module whose shardy_run loops until its fuel is used up.
const endless = "\x00asm\x01\x00\x00\x00" +
	"\x01\x0c\x02\x60\x01\x7f\x01\x7f\x60\x02\x7f\x7f\x01\x7e" + // types
	"\x03\x03\x02\x00\x01" + // functions
	"\x05\x04\x01\x01\x01\x01" + // memory
	"\x07\x26\x03\x0cshardy_alloc\x00\x00\x0ashardy_run\x00\x01\x06memory\x02\x00" + // exports
	"\x0a\x10\x02\x04\x00\x41\x00\x0b\x09\x00\x03\x40\x0c\x00\x0b\x42\x00\x0b" // code

func newSandbox(t *testing.T) *sandbox.Sandbox {
	t.Helper()
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { box.Close() })
	return box
}

// newEndless returns a referee, and a function that returns a job that runs for the given fuel.
func newEndless(t *testing.T) (*Referee, func(fuel uint64) *eventv1.JobSpec) {
	t.Helper()
	module, err := wasm.Rewrite([]byte(endless), wasm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	blobs := memoryStore{}
	name, input := blobs.mustPut(module).Sha256, blobs.mustPut([]byte{1})
	r := New(Config{Sandbox: newSandbox(t), LongSandbox: newSandbox(t), Blobs: blobs, CPUPerMinute: constant(time.Minute), Policy: policy.Default})
	return r, func(fuel uint64) *eventv1.JobSpec {
		return &eventv1.JobSpec{Module: name, Input: input, FuelLimit: fuel}
	}
}

func TestLongChunkIsDecidedOnItsOwnBudget(t *testing.T) {
	r, chunk := newEndless(t)
	r.shortRun = time.Millisecond
	for _, check := range []bool{false, true} {
		if got := r.RunShort(t.Context(), chunk(1e14), check); got != nil {
			t.Errorf("RunShort with check=%t: %v, want nil", check, got)
		}
	}
	if r.longBudget.used == 0 {
		t.Error("the abandoned runs were not charged")
	}
	if got := r.RunLong(t.Context(), chunk(1e8)); got.GetFuel() != 1e8 {
		t.Errorf("RunLong: %v", got)
	}
	if r.budget.used != 0 {
		t.Errorf("long chunks have used %v of the budget for short ones", r.budget.used)
	}
}

func TestLongRunDoesNotStarveShortOnes(t *testing.T) {
	r, chunk := newEndless(t)
	ctx, cancel := context.WithCancel(t.Context())
	long, brief, done := chunk(1e14), chunk(7), make(chan struct{})
	go func() {
		defer close(done)
		r.RunLong(ctx, long)
	}()
	defer func() { cancel(); <-done }()
	for name := [32]byte(long.Module); !r.longBox.Loaded(name) && !r.box.Loaded(name); {
		select {
		case <-done:
			t.Fatal("the long run has ended")
		case <-time.After(time.Millisecond):
		}
	}
	short, stop := context.WithTimeout(ctx, time.Minute)
	defer stop()
	for range 3 {
		if got := r.RunShort(short, brief, false); got.GetFuel() != 7 {
			t.Fatalf("a short dispute during a long one: %v", got)
		}
	}
}

func TestLongRunWaitsForItsBudget(t *testing.T) {
	r, chunk := newEndless(t)
	const debt = 500 * time.Millisecond
	begin := time.Now()
	r.longBudget.delay(begin, 0)
	r.longBudget.spend(time.Minute + debt)
	if got := r.RunLong(t.Context(), chunk(7)); got.GetFuel() != 7 || time.Since(begin) < debt {
		t.Errorf("got %v after %v, want a result after at least %v", got, time.Since(begin), debt)
	}

	r.longBudget.spend(time.Hour)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if got := r.RunLong(ctx, chunk(7)); ctx.Err() == nil {
		t.Errorf("with an hour of debt, got %v without waiting", got)
	}
	if got := r.RunShort(t.Context(), chunk(7), false); got.GetFuel() != 7 {
		t.Errorf("a short dispute while the long ones are in debt: %v", got)
	}
}

func TestDisputeWaitsForItsBudget(t *testing.T) {
	r, chunk := newEndless(t)
	r.budget.spend(time.Hour)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if got := r.RunShort(ctx, chunk(7), false); ctx.Err() == nil {
		t.Errorf("with an hour of debt, got %v without waiting", got)
	}
}

// fullStore refuses its first writes.
type fullStore struct {
	host.Blobs
	refusals int
}

func (s *fullStore) Put(ctx context.Context, data []byte) (*eventv1.BlobRef, error) {
	if s.refusals > 0 {
		s.refusals--
		return nil, syscall.ENOSPC
	}
	return s.Blobs.Put(ctx, data)
}

func TestPassingFailureOfTheMachineIsNoRuling(t *testing.T) {
	r, chunk := newEndless(t)
	r.blobs = &fullStore{Blobs: r.blobs, refusals: 2}
	if got := r.RunShort(t.Context(), chunk(7), false); got != nil {
		t.Errorf("RunShort: %v, want nil", got)
	}
	if got := r.RunLong(t.Context(), chunk(7)); got.GetFuel() != 7 {
		t.Errorf("RunLong: %v", got)
	}
}

func TestSegmentMayOutlastTheMaximumTimeout(t *testing.T) {
	r, chunk := newEndless(t)
	for _, of := range []*eventv1.SegmentOf{nil, {Job: "chunk"}} {
		const needed = 12 * time.Hour
		spec := chunk(10 * uint64(needed))
		spec.Segment = of
		if limit := r.longRun(spec); (limit > needed) != (of != nil) {
			t.Errorf("with the segment %v, the limit is %v", of, limit)
		}
	}
}
