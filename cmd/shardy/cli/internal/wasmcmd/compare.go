package wasmcmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/gateway/client/toolchain"
)

var usualCauses = []string{
	"long, size_t and pointers have 32 bits unless this release's `shardy cc` has built the program",
	"rand and qsort differ unless `shardy cc` has built the program, and some of C++'s distributions always do",
	"a job has its own clock and /dev/urandom: pass a fixed seed, and print times to standard error",
	"exp, sin and the like, long double and fused multiply-add may round the last digit differently",
	"hash tables and the evaluation of arguments may have another order, and threads run one after another",
	"the program reads uninitialised or invalid memory: build it natively with -fsanitize=address,undefined",
}

// compare runs the native build on the task, and reports how its result differs from res, if it does.
func (r *runFlags) compare(
	ctx context.Context, a *core.App, task *localTask, res sandbox.Result,
) (*toolchain.Difference, error) {
	_, settings, err := link.Unbind(task.original)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, cmp.Or(r.timeout, sandbox.NoTimeout), sandbox.ErrTimeout)
	defer cancel()
	done := a.Waiting("the native build to end")
	native, err := toolchain.RunNative(ctx, r.native, link.WorkingDirectory(task.original), settings, task.Task)
	done()
	if err != nil {
		return nil, fmt.Errorf("--compare %s: %w", r.native, explainTimeout(err))
	}
	job, err := toolchain.OutcomeOfJob(settings, res)
	if err != nil {
		return nil, err
	}
	if native.Failure != "" {
		a.Logf("the native build has failed: %s", native.Failure)
		submit.LogStderr(a.Workspace(), native.Stderr)
	}
	d := toolchain.Compare(job, native)
	if d == nil {
		if native.Failure == "" {
			a.Logf("the native build gives the same result")
		}
		return nil, nil
	}
	a.Logf("the first difference is in %s:", d.Where)
	a.Logf("  job:    %s", d.Job)
	a.Logf("  native: %s", d.Native)
	a.Logf("the usual causes are:")
	for _, cause := range usualCauses {
		a.Logf("  - %s", cause)
	}
	return d, nil
}
