package orchestrator

import (
	"errors"
	"syscall"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/operator"
)

func TestTrialDoesNotBlameAModuleForTheMachine(t *testing.T) {
	for cause, refused := range map[error]bool{
		sandbox.ErrCompile:  true,
		sandbox.ErrDiverged: true,
		sandbox.ErrMemory:   false,
		sandbox.ErrKilled:   false,
		errors.Join(sandbox.ErrCompile, sandbox.ErrTimeout): false,
		errors.Join(sandbox.ErrStart, syscall.ENOSPC):       false,
	} {
		_, err := trialResult(sandbox.Canary{}, cause)
		_, got := errors.AsType[*operator.ModuleRefusal](err)
		if got != refused || errors.Is(err, operator.ErrTrialInconclusive) == refused {
			t.Errorf("%v became %v", cause, err)
		}
	}
}
