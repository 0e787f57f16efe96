package inference

import (
	"context"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// oneCopyRewriter is the first wasm.RewriterVersion that delivers a shared plan where the program uses it.
const oneCopyRewriter = 7

// emptyProgram is a WASI program that does nothing.
const emptyProgram = "\x00asm\x01\x00\x00\x00" +
	"\x01\x04\x01\x60\x00\x00" + // a function type without parameters and results
	"\x03\x02\x01\x00" + // a function of that type
	"\x05\x03\x01\x00\x01" + // a memory of one page
	"\x07\x13\x02\x06_start\x00\x00\x06memory\x02\x00" + // the exports
	"\x0a\x04\x01\x02\x00\x0b" // the function's empty body

// fitToOrchestrator plans the network again if the orchestrator's jobs hold a shared plan twice.
func (n *Network) fitToOrchestrator(ctx context.Context, api *submit.Remote, c capacity) error {
	if n.twoCopies || !slices.ContainsFunc(n.stages, func(s stage) bool { return s.isShared() }) {
		return nil
	}
	twice, err := holdsPlanTwice(ctx, api, c)
	if err != nil || !twice {
		return err
	}
	return n.planTwoCopies()
}

// holdsPlanTwice reports whether the orchestrator's jobs need memory for two copies of a shared plan.
func holdsPlanTwice(ctx context.Context, api *submit.Remote, c capacity) (bool, error) {
	// Only an admission reveals the rewriter's version. A module keeps the version under which it was
	// first admitted, so a low answer is confirmed with a module that no earlier process has seen.
	for _, arg := range []string{c.status.GetVersion(), fmt.Sprint(c.status.GetStartedUs())} {
		module, err := link.Bind([]byte(emptyProgram), link.Settings{Args: []string{arg}, Memory: minJobMemory})
		if err != nil {
			return false, err
		}
		admitted, err := api.Admit(ctx, &operatorv1.AdmitModuleRequest{Module: module})
		if err != nil || admitted.Rewriter >= oneCopyRewriter {
			return false, err
		}
	}
	return true, nil
}

func (n *Network) planTwoCopies() error {
	n.twoCopies = true
	n.makePlan(n.pixels)
	if err := n.planError(); err != nil {
		return fmt.Errorf("%w; or upgrade the orchestrator, because the jobs of its release hold the weights twice", err)
	}
	return nil
}
