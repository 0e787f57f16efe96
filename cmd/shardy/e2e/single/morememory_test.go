package single

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/safetext"
)

func TestChunkContinuesWithMoreMemory(t *testing.T) {
	u := newSweepUser(t, site.Open(t, site.QuickPolicy()))
	u.StartWorkers(2, "--memory", "256")
	source, err := filepath.Abs("testdata/growing.c")
	u.Must(err)
	u.shell(0, "echo >in; clang-19 --target=wasm32-wasi --sysroot=/usr -O2 -s -Wl,--stack-first -o p.wasm "+safetext.QuoteShell(source), "")
	const run = "shardy run p.wasm --input in "
	failed := u.shell(1, run+"--time-limit 10m --segment 200ms -o got -- 70", "", "out of memory", "the first failed one keeps")
	resume := advice(failed, "to compute the rest")
	if !strings.Contains(resume, "--memory 256") {
		t.Fatalf("the advice is %q", resume)
	}

	const segments = "$(shardy job list --limit 1000 | grep -c /segment)"
	// The second segment lasts to the end, because of the size of its state. Only that one is computed again.
	u.shell(0, "echo "+segments+"; "+resume+"; echo "+segments, "2\n3\n")
	u.shell(0, run+"--memory 256 -o want -- 70; cmp got want", "")
	u.Stop()
	u.CheckLog()
}

// Such a program has more fuel by default than its flags say.
func TestRunWithALargeMemoryVerifies(t *testing.T) {
	u := newSweepUser(t, site.Open(t, site.QuickPolicy()))
	u.StartWorkers(2, "--memory", "768")
	source, err := filepath.Abs("testdata/growing.c")
	u.Must(err)
	u.shell(0, "echo >in; clang-19 --target=wasm32-wasi --sysroot=/usr -O2 -s -o p.wasm "+safetext.QuoteShell(source), "")
	u.shell(0, "shardy run p.wasm --input in --memory 768 --provenance run.json -o out -- 1", "")
	u.shell(0, "shardy verify run.json >/dev/null", "")
}
