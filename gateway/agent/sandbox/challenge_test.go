package sandbox

import (
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// runChallenge runs a benchmark challenge and returns its result and duration.
func runChallenge(t *testing.T, s *Sandbox, q challenge.Question, interpreter bool) (Result, time.Duration) {
	t.Helper()
	code, err := wasm.Rewrite(q.Module(), wasm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	name := load(t, s, code)
	begin := time.Now()
	r, err := s.Run(t.Context(), Task{Module: name, Input: q.Input(), FuelLimit: q.Fuel(), Interpreter: interpreter})
	if err != nil || r.Status != OK || len(r.Output) != 32 {
		t.Fatalf("%v: %s %s, %d bytes", err, r.Status, r.Detail, len(r.Output))
	}
	if r.FuelUsed*2 > q.Fuel() {
		t.Errorf("%d units used, limit %d is too tight", r.FuelUsed, q.Fuel())
	}
	return r, time.Since(begin)
}

// The rows that the orchestrator recomputes for the GPU benchmark match the output of the kernel's
// twin.
func TestGPUChallenge(t *testing.T) {
	soaktest.SkipShort(t)
	module, fuel, err := challenge.GPUModule(challenge.MinSide)
	if err != nil {
		t.Fatal(err)
	}
	s, nonce := sharedSandbox(t), [challenge.NonceSize]byte{1, 2, 3, 30: 7}
	r, err := s.Run(t.Context(), Task{Module: load(t, s, module), Input: nonce[:], FuelLimit: fuel})
	if err != nil || r.Status != OK {
		t.Fatalf("%v: %s %s", err, r.Status, r.Detail)
	}
	rows := []int{0, 3, 100, challenge.MinSide - 1}
	if !challenge.RowsHold(challenge.MinSide, nonce, r.Output, rows) {
		t.Error("the twin's rows do not match")
	}
	r.Output[4*100+2] ^= 1
	if challenge.RowsHold(challenge.MinSide, nonce, r.Output, rows) || challenge.RowsHold(challenge.MinSide, nonce, r.Output[4:], nil) {
		t.Error("a wrong row or a short output was accepted")
	}
	if nonce[31]++; challenge.RowsHold(challenge.MinSide, nonce, r.Output, rows[:1]) {
		t.Error("the answer to another nonce was accepted")
	}
}

func TestChallenges(t *testing.T) {
	soaktest.SkipShort(t)
	s := sharedSandbox(t)
	must := func(q challenge.Question, err error) challenge.Question {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return q
	}
	for name, make := range map[string]func(uint64, [32]byte) (challenge.Question, error){
		"compute": challenge.NewCompute, "memory": challenge.NewMemory,
	} {
		t.Run(name, func(t *testing.T) {
			size := uint64(challenge.MinMemory)
			first, _ := runChallenge(t, s, must(make(size, [32]byte{1})), false)
			again, _ := runChallenge(t, s, must(make(size, [32]byte{1})), true)
			other, _ := runChallenge(t, s, must(make(size, [32]byte{2})), false)
			if string(first.Output) != string(again.Output) || first.FuelUsed != again.FuelUsed {
				t.Errorf("engines disagree: %x after %d, %x after %d", first.Output, first.FuelUsed, again.Output, again.FuelUsed)
			}
			if string(first.Output) == string(other.Output) {
				t.Error("different nonces gave the same answer")
			}
		})
	}
	q := must(challenge.NewCompute(1<<28, [32]byte{3}))
	r, took := runChallenge(t, s, q, false)
	t.Logf("compute: %d FLOP in %s, %d milli-GFLOPS, fuel %d of %d", q.Work(), took, challenge.MilliGFLOPS(q.Work(), took), r.FuelUsed, q.Fuel())
	q = must(challenge.NewMemory(64<<20, [32]byte{4}))
	// a worker with exactly the declared memory passes
	r, took = runChallenge(t, open(t, Config{MaxModuleMemory: 64 << 20}), q, false)
	t.Logf("memory: %d bytes in %s, fuel %d of %d", q.Work(), took, r.FuelUsed, q.Fuel())
}
