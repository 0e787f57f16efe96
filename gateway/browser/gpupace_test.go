package browser

import (
	"fmt"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
)

// paceScript runs a kernel in virtual time, on a device that reports completion at every multiple of poll ms. The
// kernel has 4,096 workgroups of 1 ms in four passes, and a tiny pass after each. The result is the total time and the
// longest submission.
const paceScript = `
import { runOnGPU } from "./gpu";
globalThis.pace = async (poll) => {
  let now = 37, work = 0, longest = 0;
  performance.now = () => now;
  const stub = (known) => new Proxy(known, { get: (o, name) => name in o || name === "then" ? o[name] : () => device });
  const device = stub({
    lost: new Promise(() => {}),
    queue: stub({ onSubmittedWorkDone: async () => { now = (Math.floor((now + work) / poll) + 1) * poll; } }),
    createComputePipelineAsync: async () => ({}),
    popErrorScope: async () => null,
    getMappedRange: () => new ArrayBuffer(4),
    dispatchWorkgroups(x, y, z) {
      work = x * y * z;
      longest = Math.max(longest, work);
    },
  });
  Object.defineProperty(navigator, "gpu", { value: stub({}) });
  const passes = [1024, 1, 1024, 1, 1024, 1, 1024, 1].map((n) => ({ entry: "main", groups: [n, 1, 1], cost: n * 1e6 }));
  const plan = { buffers: [{ bytes: 4, write: true }], passes, cost: 1 };
  WebAssembly.Module.customSections = () => [new TextEncoder().encode(JSON.stringify(plan))];
  await runOnGPU({ shared: [], input: new Uint8Array(), fuel: 1n, maxOutput: 4 });
  return [now, longest];
};
`

func TestSubmissionsSuitTheDelayOfTheBrowser(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for _, c := range []struct{ poll, total, longest int }{
		{poll: 1, total: 4500, longest: 50},
		{poll: 100, total: 8000, longest: 250},
	} {
		got := browsertest.Say[[2]int](openScript(t, paceScript), fmt.Sprintf("pace(%d)", c.poll))
		if got[0] > c.total || got[1] > c.longest {
			t.Errorf("the kernel took %d ms and its longest submission %d ms, want at most %+v", got[0], got[1], c)
		}
	}
}
