package orchestrator

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/prepare"
	"github.com/shardy-network/orchestrator/gateway/operator"
)

// trial compiles and runs modules as part of their validation. It has its own sandbox process, so
// that a module that takes very long to compile cannot delay the referee.
type trial struct {
	box    *sandbox.Sandbox
	config sandbox.Config // Only "shardy dev" has a cache directory.
}

// minMemoBytes is the size of the smallest module whose admission takes long enough to be cached.
const minMemoBytes = 4 << 20

// Prepare is link.Prepare with a cache.
func (t trial) Prepare(module []byte, reviewed bool) (link.Form, error) {
	if len(module) < minMemoBytes || !link.IsProgram(module) {
		return link.Prepare(module, reviewed)
	}
	form, err := prepare.Memo(t.config, fmt.Sprint("prepare ", reviewed), [][]byte{module}, func() (link.Form, error) {
		form, err := link.Prepare(module, reviewed)
		form.Plain = nil // A program's two forms are equal.
		return form, err
	})
	form.Plain = form.Metered
	return form, err
}

var _ operator.SharedTrial = trial{}

// machineErrors are the sandbox errors that depend on this machine or its configuration. They take precedence over
// refusals, because the timeout of a compilation also matches sandbox.ErrCompile.
var machineErrors = []error{
	sandbox.ErrStart, sandbox.ErrTimeout, sandbox.ErrMemory, sandbox.ErrKilled, sandbox.ErrCrashed, sandbox.ErrTooLarge,
}

// refusals maps the sandbox errors that are the module's fault to reason codes.
var refusals = []struct {
	err  error
	code string
}{
	{sandbox.ErrCompile, "compile"},
	{sandbox.ErrABI, "abi"},
	{sandbox.ErrUnmetered, "unmetered"},
	{sandbox.ErrDiverged, "diverged"},
	{sandbox.ErrStackOverflow, "stack_overflow"},
}

// Trial compiles a module and runs it on canary, a sample input. It returns an
// *operator.ModuleRefusal if the module is at fault for a failure.
func (t trial) Trial(ctx context.Context, original, rewritten, canary []byte) (operator.TrialResult, error) {
	return t.run(ctx, original, rewritten, nil, canary)
}

// TrialWithShared implements operator.SharedTrial.
func (t trial) TrialWithShared(ctx context.Context, original, rewritten, canary []byte, size uint64,
	parts func(context.Context) iter.Seq2[[]byte, error],
) (operator.TrialResult, error) {
	shared := &sandbox.Shared{Size: size, Load: parts}
	if t.config.CacheDir == "" || len(rewritten) < minMemoBytes || !bytes.Equal(original, rewritten) {
		rand.Read(shared.Name[:]) // The sandbox must not take the data for that of an earlier trial.
		return t.run(ctx, original, rewritten, shared, canary)
	}
	hash := sha256.New()
	for part, err := range parts(ctx) {
		if err != nil {
			return trialResult(sandbox.Canary{}, err)
		}
		hash.Write(part)
	}
	hash.Sum(shared.Name[:0])
	return prepare.Memo(t.config, "trial", [][]byte{rewritten, shared.Name[:], canary}, func() (operator.TrialResult, error) {
		return t.run(ctx, original, rewritten, shared, canary)
	})
}

func (t trial) run(ctx context.Context, original, rewritten []byte, shared *sandbox.Shared, canary []byte,
) (operator.TrialResult, error) {
	found, err := t.box.TrialWithShared(ctx, original, rewritten, shared, canary, sandbox.CanaryFuel)
	if errors.Is(err, sandbox.ErrMemory) || errors.Is(err, sandbox.ErrKilled) {
		// The modules of earlier trials may have taken the memory. The failed child has been replaced.
		found, err = t.box.TrialWithShared(ctx, original, rewritten, shared, canary, sandbox.CanaryFuel)
	}
	return trialResult(found, err)
}

func trialResult(found sandbox.Canary, err error) (operator.TrialResult, error) {
	if err == nil {
		return operator.TrialResult{Fuel: found.Result.FuelUsed}, nil
	}
	if slices.ContainsFunc(machineErrors, func(e error) bool { return errors.Is(err, e) }) {
		return operator.TrialResult{}, fmt.Errorf("%w: %w", operator.ErrTrialInconclusive, err)
	}
	for _, r := range refusals {
		if errors.Is(err, r.err) {
			return operator.TrialResult{}, &operator.ModuleRefusal{Code: r.code, Detail: err.Error()}
		}
	}
	return operator.TrialResult{}, fmt.Errorf("trial: %w", err)
}
