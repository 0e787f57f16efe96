package main

import (
	"context"
	"encoding/binary"
	"strings"
	"sync"

	"github.com/shardy-network/orchestrator/gateway/agent"
)

// countdownProgram returns scaledCountdown as a WASI program, because only programs can be resumable.
func countdownProgram(scale uint64) []byte {
	const (
		wasi = "\x16wasi_snapshot_preview1"
		// The vector at address 0 describes the headSize bytes at address 16. The count of bytes goes to address 8.
		vector    = "\x41\x00\x41\x10\x36\x02\x00\x41\x04\x41\x20\x36\x02\x00"
		arguments = "\x41\x00\x41\x01\x41\x08"
	)
	start := "\x01\x01\x7f" + vector + // one local, n
		"\x41\x00" + arguments + "\x10\x00\x1a" + // fd_read(0, ...)
		"\x41\x10\x28\x02\x00\x21\x00" + // n = load(16)
		"\x03\x40" + padding(scale) + "\x20\x00\x41\x01\x6b\x22\x00\x41\x00\x4a\x0d\x00\x0b" + // do n-- while n > 0
		"\x41\x01" + arguments + "\x10\x01\x1a\x0b" // fd_write(1, ...)
	return []byte("\x00asm\x01\x00\x00\x00" +
		"\x01" + sized("\x02\x60\x04\x7f\x7f\x7f\x7f\x01\x7f\x60\x00\x00") + // types: (i32, i32, i32, i32) i32, ()
		"\x02" + sized("\x02"+wasi+"\x07fd_read\x00\x00"+wasi+"\x08fd_write\x00\x00") +
		"\x03" + sized("\x01\x01") + // one function
		"\x05" + sized("\x01\x00\x01") + // memory of one page
		"\x07" + sized("\x02\x06memory\x02\x00\x06_start\x00\x02") +
		"\x0a" + sized("\x01"+sized(start)))
}

func sized(s string) string { return string(binary.AppendUvarint(nil, uint64(len(s)))) + s }

// padding returns the no-ops that give an iteration scale times its fuel.
func padding(scale uint64) string { return strings.Repeat("\x01", int(scale-1)*iterationFuel) }

// A segmentRunner computes the segments of all simulated workers. The referee compares their states with its own, so
// they must come from the real module. Each is computed once.
type segmentRunner struct {
	*agent.SandboxPool

	mu      sync.Mutex
	results map[string]*segmentResult // by input; guarded by mu
}

type segmentResult struct {
	agent.Result
	job      string // the first one with this input; later ones repeat it, as ringers do
	finished int    // the number of that job's tasks that workers have finished
}

// Run ignores the departure of the calling worker, which would end the sandbox that all share.
func (s *segmentRunner) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.results[string(t.Input)]; r != nil {
		return r.Result, nil
	}
	r, err := s.SandboxPool.Run(context.WithoutCancel(ctx), agent.Task{Module: t.Module, Input: t.Input, FuelLimit: t.FuelLimit})
	if err == nil {
		s.results[string(t.Input)] = &segmentResult{Result: r, job: t.Job}
	}
	return r, err
}

// finish records that a worker has finished a task, and reports whether that was a segment's third or fourth replica.
func (s *segmentRunner) finish(t agent.Task) (added bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.results[string(t.Input)]
	if r.job != t.Job {
		return false
	}
	r.finished++
	return r.finished > replicas && r.finished <= 2*replicas
}
