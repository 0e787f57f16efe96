package sandbox

import (
	"context"
	"testing"

	"github.com/shardy-network/orchestrator/actors/admission/challenge"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
)

func run(b *testing.B, s *Sandbox, t Task) {
	b.Helper()
	if r, err := s.Run(context.Background(), t); err != nil || r.Status != OK {
		b.Fatalf("%v: %s %s", err, r.Status, r.Detail)
	}
}

// BenchmarkKnownModule measures a restarted worker's first task with a 3 MiB Go program whose
// compiled code is cached on disk. More than half of the time goes to wazero's validation of every
// function, which precedes the cache lookup and cannot be disabled.
func BenchmarkKnownModule(b *testing.B) {
	form, err := link.Prepare(goProgram(b, "deep"), false)
	if err != nil {
		b.Fatal(err)
	}
	small, cfg := metered(b, echo), Config{CacheDir: b.TempDir(), Nice: -1}
	_ = load(b, open(b, cfg), form.Metered)
	for b.Loop() {
		b.StopTimer()
		s := open(b, cfg)
		_ = load(b, s, small)
		b.StartTimer()
		run(b, s, Task{Module: load(b, s, form.Metered), Input: []byte("10 0"), FuelLimit: 1e9})
		b.StopTimer()
		_ = s.Close()
		b.StartTimer()
	}
}

// BenchmarkMatrixProduct measures the float32 matrix product of the worker benchmark, with
// canonical NaNs.
func BenchmarkMatrixProduct(b *testing.B) {
	q, err := challenge.NewCompute(1<<28, [32]byte{1})
	if err != nil {
		b.Fatal(err)
	}
	code, err := wasm.Rewrite(q.Module(), wasm.Options{CanonicalNaN: true})
	if err != nil {
		b.Fatal(err)
	}
	s := open(b, Config{Nice: -1})
	task := Task{Module: load(b, s, code), Input: q.Input(), FuelLimit: q.Fuel()}
	for b.Loop() {
		run(b, s, task)
	}
	b.ReportMetric(float64(q.Work())*float64(b.N)/b.Elapsed().Seconds()/1e9, "GFLOPS")
}

// BenchmarkSmallTask measures the fixed cost of a task, for a module that does nothing and for the
// start of a Go program.
func BenchmarkSmallTask(b *testing.B) {
	form, err := link.Prepare(goProgram(b, "deep"), false)
	if err != nil {
		b.Fatal(err)
	}
	empty := echo
	empty.pages = 1024 // as for a program
	for name, code := range map[string][]byte{"empty": metered(b, empty), "go": form.Metered} {
		b.Run(name, func(b *testing.B) {
			s := open(b, Config{Nice: -1})
			task := Task{Module: load(b, s, code), Input: []byte("10 0"), FuelLimit: 1e9}
			for b.Loop() {
				run(b, s, task)
			}
		})
	}
}
