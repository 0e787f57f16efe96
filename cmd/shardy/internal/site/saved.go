package site

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// SmallStatesPolicy is like QuickPolicy, but every state exceeds its limits. A chunk then runs as one long task.
func SmallStatesPolicy() *eventv1.Policy {
	p := QuickPolicy()
	p.MaxOutputBytes = 8 << 10
	return p
}

// StartSavingWorker is like StartWorker for a worker with a cache of its own.
func (s *Site) StartSavingWorker(name, addr string, args ...string) *Worker {
	s.Helper()
	return s.StartWorker(name, addr, append(args, "--cache-dir", filepath.Join(s.LogDir, name+".cache"))...)
}

// Saves returns the files in which such a worker has saved tasks.
func (s *Site) Saves(w *Worker) []string {
	files, err := filepath.Glob(filepath.Join(s.LogDir, w.Name+".cache", "saves", "*", "*", "*.save"))
	s.Must(err)
	return files
}

// StartSavedRun starts a run with one chunk of several seconds, and waits until two workers have saved it. It needs
// SmallStatesPolicy.
func (s *Site) StartSavedRun(flags ...string) (pipeline string) {
	s.Helper()
	module := s.WriteFile("collatz.wasm", examples.Module("collatz"))
	input := s.WriteFile("limit.txt", []byte("9000000"))
	pipeline = s.RunForID(append([]string{"run", module, "--input", input, "--time-limit", "1h", "--segment", "100ms", "--detach"}, flags...)...)
	saved := 0
	s.AwaitEvent("two workers have saved the task", 0, []string{"ProgressSaved"}, func(*Event) bool {
		saved++
		return saved == 2
	})
	return pipeline
}

// CheckSavedRun waits for that run, and checks its output. The workers must then remove their saves.
func (s *Site) CheckSavedRun(pipeline string, workers ...*Worker) {
	s.Helper()
	s.AwaitPipeline(pipeline)
	if output := string(s.PipelineOutput(pipeline)); !strings.HasSuffix(output, "8400511 685\n") {
		s.Errorf("the output ends with %q", Tail(output, 100))
	}
	for _, w := range workers {
		s.Poll("the saves of "+w.Name+" are removed", func() bool { return len(s.Saves(w)) == 0 })
	}
}

// AwaitFact waits for the next event of a type, and returns its position.
func (s *Site) AwaitFact(after uint64, name string) uint64 {
	s.Helper()
	return s.AwaitEvent("the log has "+name, after, []string{name}, func(*Event) bool { return true })
}

// DamageFile changes a byte in the middle of a file.
func (s *Site) DamageFile(path string) {
	data, err := os.ReadFile(path)
	s.Must(err)
	data[len(data)/2] ^= 1
	s.Must(os.WriteFile(path, data, 0o600))
}
