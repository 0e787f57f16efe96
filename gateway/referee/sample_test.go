package referee

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

func TestSamplesShareWhatOtherRunsLeave(t *testing.T) {
	r, chunk := newEndless(t)
	run := func(used time.Duration) sample.Answer {
		return r.RunSample(t.Context(), t.Context(), sample.Request{Spec: chunk(1000), Used: used})
	}
	r.budget.spend(40 * time.Second)
	r.budget.reserved.spend(20 * time.Second)
	if a := run(time.Hour); a.Ruling != nil || a.Wait == 0 {
		t.Errorf("a sample that has used much: %+v, want a wait", a)
	}
	if a := run(0); a.Ruling.GetFuel() != 1000 || a.Used == 0 {
		t.Errorf("a new sample: %+v, want a result", a)
	}
	_, spend := r.budget.forSample(0)
	spend(time.Hour)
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

func TestLongChainContinuesInTheFasterSandbox(t *testing.T) {
	r, chunk := newEndless(t)
	faster := newSandbox(t)
	r.faster = map[*sandbox.Sandbox]*sandbox.Sandbox{r.longBox: faster}
	computes := func(used uint64) bool {
		q := sample.Request{Spec: chunk(1000), Long: true, Trailer: framing.Trailer{Used: used}}
		return r.RunSample(t.Context(), t.Context(), q).Ruling.GetFuel() == 1000
	}
	module := [32]byte(chunk(1000).Module)
	if !computes(fasterAfter-1) || faster.Loaded(module) {
		t.Error("an early segment did not stay in the first sandbox")
	}
	if !computes(fasterAfter) || !faster.Loaded(module) {
		t.Error("a late segment did not run in the faster sandbox")
	}
	faster.Close()
	if computes(fasterAfter) {
		t.Fatal("a closed sandbox has computed a segment")
	}
	if !computes(fasterAfter) {
		t.Error("the next attempt did not return to the first sandbox")
	}
}

// interruptingStore calls a function whenever the referee reads a blob.
type interruptingStore struct {
	host.Blobs
	interrupt func()
}

func (s interruptingStore) Get(ctx context.Context, name [32]byte) ([]byte, error) {
	s.interrupt()
	return s.Blobs.Get(ctx, name)
}

// Compiling an interpreter takes longer than a short pipeline waits for its sample. If the end of each pipeline
// discarded the compilation, none of them would be checked.
func TestAbandonedSampleLeavesTheModuleCompiled(t *testing.T) {
	r, chunk := newEndless(t)
	brief := sample.Request{Spec: chunk(1000)}
	endless := sample.Request{Spec: chunk(1e14)}
	blobs := r.blobs
	abandon := func(q sample.Request) {
		wanted, cancel := context.WithCancel(t.Context())
		defer cancel()
		r.blobs = interruptingStore{Blobs: blobs, interrupt: cancel}
		r.RunSample(t.Context(), wanted, q)
	}
	isCompiled := func() bool {
		before := r.box.TimeUsed()
		err := r.box.Reload(t.Context(), [32]byte(brief.Spec.Module))
		return err == nil && r.box.TimeUsed() == before
	}

	abandon(endless)
	if !isCompiled() {
		t.Error("the module is lost if its sample ends during the compilation")
	}
	r.loadTime = time.Hour
	abandon(sample.Request{Spec: chunk(1e8)})
	if !isCompiled() {
		t.Error("the module is lost although finishing the run was cheaper than compiling it")
	}

	r.loadTime = 10 * time.Millisecond
	r.shortRun = time.Hour
	abandon(endless)
	if _, err := r.compute(t.Context(), r.box, sample.Request{Spec: endless.Spec}, time.Millisecond); !errors.Is(err, sandbox.ErrTimeout) {
		t.Fatalf("got %v, want a timeout, which replaces the child", err)
	}
	if err := r.loadModule(t.Context(), r.box, brief.Spec); err != nil || !isCompiled() {
		t.Errorf("a new child compiles the module only in the run, which the sample's end interrupts (%v)", err)
	}
}

func TestSamplesKeepHalfOfTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newCPUBudget(constant(12 * time.Second))
		var samples, others int
		for range 6000 {
			if b.delay(time.Now(), 0) == 0 {
				b.spend(time.Second)
				others++
			}
			if wait, spend := b.forSample(10 * time.Second); wait == 0 {
				spend(time.Second)
				samples++
			}
			time.Sleep(time.Second)
		}
		if min(samples, others) < 580 || samples+others > 1230 {
			t.Errorf("of 1,200 seconds, samples got %d and other runs %d", samples, others)
		}
	})
}

func TestIdleCoreNeedsNoBudget(t *testing.T) {
	r, chunk := newEndless(t)
	enabled := true
	r.idle = &idleCores{count: 1, free: []*sandbox.Sandbox{newSandbox(t)}, enabled: func() bool { return enabled }}
	_, spend := r.budget.forSample(0)
	spend(time.Hour)
	q := sample.Request{Spec: chunk(1000)}
	if a, _ := r.RunIdle(t.Context(), t.Context(), q); a.Ruling.GetFuel() != 1000 {
		t.Errorf("got %+v", a)
	}
	enabled = false
	if _, ok := r.RunIdle(t.Context(), t.Context(), q); ok {
		t.Error("the operator's budget was exceeded")
	}
}

func TestCompiledCodeGoesWithItsModule(t *testing.T) {
	r, chunk := newEndless(t)
	r.cache = CodeCache(filepath.Join(t.TempDir(), "compiled"))
	box, err := sandbox.New(sandbox.Config{CacheDir: string(r.cache)})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	if err := r.loadModule(t.Context(), box, chunk(1)); err != nil {
		t.Fatal(err)
	}
	for _, sum := range [][32]byte{{1}, [32]byte(chunk(1).Module)} {
		r.cache.Erase([][32]byte{sum})
		if code, _ := filepath.Glob(string(r.cache) + "/wazero*/*"); (len(code) > 0) != (sum == [32]byte{1}) {
			t.Errorf("after the erasure of %.4x, the cache has %q", sum, code)
		}
	}
}
