package sandbox

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"
)

// CanaryFuel is a fuel limit for [Sandbox.Trial]. The interpreter uses it up in about a second.
const CanaryFuel = 20_000_000

// maxSmallTrial is the size in bytes of the largest module whose trial uses the sandbox's own child. The compiler and
// the interpreter together need about 40 times a module's size, so a few larger ones would exhaust the child's memory,
// and the module that came last would be blamed.
const maxSmallTrial = mebibyte

// maxSmallTrialData is the same limit for shared data, which the sandbox's own child would keep until the next trial.
const maxSmallTrialData = 64 * mebibyte

// Canary is the outcome of a module's trial run.
type Canary struct {
	Result  Result        // the same with the compiler and the interpreter
	Compile time.Duration // time to compile both the original and the rewritten module
}

// Trial is the part of module validation that needs an engine. It compiles the original module and
// the rewritten one, to which validation has added fuel metering. It runs the rewritten one on
// input with both the compiler and the interpreter, and compares status, fuel and output. The
// original must compile too, because an invalid module could refer to a local or global that exists
// only after rewriting. A run that traps or runs out of fuel is not an error; the caller inspects
// Result.
//
// ErrCompile, ErrABI, ErrUnmetered and ErrDiverged indicate a defect of the module, unless the error
// also matches ErrTimeout or ErrStart. Other errors are failures of the child.
func (s *Sandbox) Trial(ctx context.Context, original, rewritten, input []byte, fuel uint64) (Canary, error) {
	return s.TrialWithShared(ctx, original, rewritten, nil, input, fuel)
}

// TrialWithShared is like [Sandbox.Trial] for a module whose tasks have shared data, which may be nil.
func (s *Sandbox) TrialWithShared(
	ctx context.Context, original, rewritten []byte, shared *Shared, input []byte, fuel uint64,
) (Canary, error) {
	if len(rewritten) <= maxSmallTrial && (shared == nil || shared.Size <= maxSmallTrialData) {
		return s.trial(ctx, original, rewritten, shared, input, fuel)
	}
	ctx, done, err := s.acquire(ctx)
	if err != nil {
		return Canary{}, err
	}
	defer done()
	own := newSandbox(s.cfg)
	own.group = s.group
	defer own.Close()
	canary, err := own.trial(ctx, original, rewritten, shared, input, fuel)
	s.used.Add(own.used.Load())
	if name := sha256.Sum256(rewritten); own.Loaded(name) {
		s.modules.evictFor(name, len(rewritten))
		s.modules.put(name, rewritten)
	}
	return canary, err
}

func (s *Sandbox) trial(
	ctx context.Context, original, rewritten []byte, shared *Shared, input []byte, fuel uint64,
) (Canary, error) {
	begin := time.Now()
	first := sha256.Sum256(original)
	name := sha256.Sum256(rewritten)
	known := s.Loaded(first)
	if err := s.Load(ctx, first, original); err != nil {
		return Canary{}, fmt.Errorf("original: %w", err)
	}
	if !known && first != name {
		defer s.Forget(first)
	}
	if err := s.Load(ctx, name, rewritten); err != nil {
		return Canary{}, fmt.Errorf("rewritten: %w", err)
	}
	canary := Canary{Compile: time.Since(begin)}
	task := Task{Module: name, Shared: shared, Input: input, FuelLimit: fuel}
	var err error
	canary.Result, err = s.Run(ctx, task)
	if err != nil {
		return Canary{}, fmt.Errorf("compiler: %w", err)
	}
	task.Interpreter = true
	check, err := s.Run(ctx, task)
	// The interpreter stops at 2,000 frames, and a program may nest more. The runs are then compared up to that point.
	for errors.Is(err, ErrStackOverflow) && first == name && task.FuelLimit > 0 {
		task.FuelLimit /= 4
		check, err = s.Run(ctx, task)
	}
	if err != nil {
		return Canary{}, fmt.Errorf("interpreter: %w", err)
	}
	r := canary.Result
	if task.FuelLimit != fuel {
		task.Interpreter = false
		r, err = s.Run(ctx, task)
		if err != nil {
			return Canary{}, fmt.Errorf("compiler: %w", err)
		}
	}
	if r.Status != check.Status || r.FuelUsed != check.FuelUsed || !bytes.Equal(r.Output, check.Output) {
		return Canary{}, fmt.Errorf("%w: compiler %s after %d units, interpreter %s after %d",
			ErrDiverged, r.Status, r.FuelUsed, check.Status, check.FuelUsed)
	}
	return canary, nil
}
