package orchestrator

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/operator"
)

// trial compiles and runs modules as part of their validation. It has its own sandbox process, so
// that a module that takes very long to compile cannot delay the referee.
type trial struct{ box *sandbox.Sandbox }

var _ operator.SharedTrial = trial{}

// refusals maps the sandbox errors that are the module's fault to reason codes. All other errors
// indicate a problem with this machine.
var refusals = []struct {
	err  error
	code string
}{
	{sandbox.ErrTimeout, "timeout"}, // must precede ErrCompile: a compilation timeout matches both
	{sandbox.ErrCompile, "compile"},
	{sandbox.ErrABI, "abi"},
	{sandbox.ErrUnmetered, "unmetered"},
	{sandbox.ErrDiverged, "diverged"},
	{sandbox.ErrMemory, "memory"},
	{sandbox.ErrStackOverflow, "stack_overflow"},
	{sandbox.ErrTooLarge, "too_large"},
}

// Trial compiles a module and runs it on canary, a sample input. It returns an
// *operator.ModuleRefusal if the module is at fault for a failure.
func (t trial) Trial(ctx context.Context, original, rewritten, canary []byte) (operator.TrialResult, error) {
	return trialResult(t.box.Trial(ctx, original, rewritten, canary, sandbox.CanaryFuel))
}

// TrialWithShared implements operator.SharedTrial.
func (t trial) TrialWithShared(ctx context.Context, original, rewritten, canary []byte, size uint64,
	parts func(context.Context) iter.Seq2[[]byte, error],
) (operator.TrialResult, error) {
	shared := &sandbox.Shared{Size: size, Load: parts}
	rand.Read(shared.Name[:]) // The sandbox must not take the data for that of an earlier trial.
	return trialResult(t.box.TrialWithShared(ctx, original, rewritten, shared, canary, sandbox.CanaryFuel))
}

func trialResult(found sandbox.Canary, err error) (operator.TrialResult, error) {
	if err == nil {
		return operator.TrialResult{Fuel: found.Result.FuelUsed}, nil
	}
	for _, r := range refusals {
		if errors.Is(err, r.err) {
			return operator.TrialResult{}, &operator.ModuleRefusal{Code: r.code, Detail: err.Error()}
		}
	}
	return operator.TrialResult{}, fmt.Errorf("trial: %w", err)
}
