package operator_test

import (
	"fmt"
	"log"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission/link"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestOnlyProgramsAreOutdatedAndCauseAWarning(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	c := dial(w, "ops")
	defer log.SetOutput(log.Writer())
	for code, warnings := range map[string]int{"a module": 0, "a module that exports " + link.StateGlobal: 1} {
		var logged strings.Builder
		log.SetOutput(&logged)
		if _, err := w.Blobs.Put(t.Context(), []byte(code)); err != nil {
			t.Fatal(err)
		}
		ref := refOf(code)
		earlier := &eventv1.AdmitModule{
			Original: ref.Sha256, Name: ref.Sha256, Rewriter: 4, Class: eventv1.ModuleClass_MODULE_CLASS_INTEGER, Size: ref.Size,
		}
		at := actors.Address{Room: actors.ModuleType, ID: fmt.Sprintf("%x", ref.Sha256)}
		if _, err := w.Host.Do(t.Context(), at, &eventv1.Command{Kind: &eventv1.Command_AdmitModule{AdmitModule: earlier}}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.AdmitModule(t.Context(), &admitRequest{Sha256: ref.Sha256}); (err == nil) != (warnings == 0) {
			t.Errorf("%s: the lookup gave %v", code, err)
		}
		for range 2 {
			if got := submitOne(t, c, newJob(ref.Sha256, "input")); got.Code != 0 {
				t.Errorf("%s: the submission gave %v", code, got)
			}
		}
		if n := strings.Count(logged.String(), "send the program again"); n != warnings {
			t.Errorf("%s: got %d warnings, want %d", code, n, warnings)
		}
	}
}
