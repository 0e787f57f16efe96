package cluster

import (
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// Two workers lose power, and so does the member of one of them. Both bring their saves to a third member.
func TestSavedTasksContinueAtAnotherMember(t *testing.T) {
	soaktest.SkipRace(t)
	t.Parallel()
	c := newClusterWithPolicy(t, site.SmallStatesPolicy(), false)
	first, second, third := c.addNode(), c.addNode(), c.addNode()
	c.start()
	servers := func(a, b *node) string { return "http://" + a.addr + ",http://" + b.addr }
	anna := c.StartSavingWorker("anna", servers(first, third))
	bert := c.StartSavingWorker("bert", servers(second, third))
	pipeline := c.StartSavedRun()
	anna.Kill()
	bert.Kill()
	at := c.AwaitFact(c.AwaitFact(0, "AttemptSuspended"), "AttemptSuspended")
	second.Kill()
	anna = c.StartSavingWorker("anna", servers(third, first))
	bert = c.StartSavingWorker("bert", servers(second, third))
	c.AwaitFact(c.AwaitFact(at, "AttemptResumed"), "AttemptResumed")
	c.CheckSavedRun(pipeline, anna, bert)
	c.startNode(second)
	if h := c.stopAndCheck(); len(h.Stripped) > 0 || len(h.Contradicted()) > 0 {
		t.Errorf("revoked attempts: %v; contradicted results: %v", h.Stripped, h.Contradicted())
	}
}
