package operator_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestNewWorkMayNameAnOldModuleUnlessItsStackIsUnsafe(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	c := dial(w, "ops")
	const programs = "../../actors/workload/wasm/link/testdata/legacy/"
	for _, old := range []struct {
		file             string
		rewriter         uint32
		outdated, unsafe bool
	}{
		{file: "../../cmd/shardy/examples/wasm/primes.wasm", rewriter: 4},
		{file: programs + "323810d-small.wasm", rewriter: 4, outdated: true},
		{file: programs + "323810d-large.wasm", rewriter: 4, outdated: true, unsafe: true},
		{file: programs + "f60fa808-first.wasm", rewriter: 7, outdated: true},
		{file: programs + "f60fa808-large.wasm", rewriter: 7, outdated: true, unsafe: true},
	} {
		name := recordOldModule(t, w, old.file, old.rewriter)
		if _, err := c.AdmitModule(t.Context(), &admitRequest{Sha256: name}); (err != nil) != old.outdated {
			t.Errorf("%s: the lookup gave %v", old.file, err)
		}
		job := submitOne(t, c, newJob(name, "input"))
		_, err := c.SubmitPipeline(t.Context(), pipelineOfTexts(name, "", "input"))
		if !old.unsafe {
			if job.Code != 0 || err != nil {
				t.Errorf("%s: the job gave %v, and the pipeline %v", old.file, job, err)
			}
			continue
		}
		if job.Reason != "MODULE_UNKNOWN" || !strings.Contains(job.Detail, "admit the program again") {
			t.Errorf("%s: the job gave %v", old.file, job)
		}
		if client.Reason(err) != "MODULE_UNKNOWN" {
			t.Errorf("%s: the pipeline gave %v", old.file, err)
		}
	}
}

// recordOldModule records the admission of a file by an earlier rewriter, and returns the module's name.
func recordOldModule(t *testing.T, w *operatortest.World, file string, rewriter uint32) []byte {
	t.Helper()
	code, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Blobs.Put(t.Context(), code); err != nil {
		t.Fatal(err)
	}
	ref := refOf(string(code))
	admit := &eventv1.AdmitModule{
		Original: ref.Sha256, Name: ref.Sha256, Rewriter: rewriter, Class: eventv1.ModuleClass_MODULE_CLASS_INTEGER, Size: ref.Size,
	}
	if rewriter > 4 {
		admit.Source = ref
	}
	at := actors.Address{Room: actors.ModuleType, ID: fmt.Sprintf("%x", ref.Sha256)}
	if _, err := w.Host.Do(t.Context(), at, &eventv1.Command{Kind: &eventv1.Command_AdmitModule{AdmitModule: admit}}); err != nil {
		t.Fatal(err)
	}
	return ref.Sha256
}
