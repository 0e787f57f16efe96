package dispatch_test

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/dispatch"
)

func TestWorkerThatMiscompilesGetsOnlyPortableModules(t *testing.T) {
	m := dispatch.New(dispatch.Config{})
	arm := worker("arm")
	arm.PortableOnly = true
	m.Ready(arm)
	for _, name := range []string{"old", "new"} {
		s := seek(name, 0)
		s.Spec.Module = []byte(name)
		m.Seek(s)
	}
	expect(t, m, "")
	for name := m.Unclassified(); name != nil; name = m.Unclassified() {
		m.SetClass(name, dispatch.ModuleClass{Portable: string(name) == "new"})
	}
	expect(t, m, "new/0>arm")
	if text := m.Explain("old")[0]; !strings.Contains(text, "1 in need of an upgrade") {
		t.Errorf("the explanation is %q", text)
	}
	m.Ready(worker("x86"))
	expect(t, m, "old/0>x86")
}
