package cluster

import (
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/relay"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A worker's link falls silent until its tasks have timed out. It then brings their results to another
// member, and the audit accepts the log.
//
// The time limit must pass before the worker leaves the silent member, so it is only three seconds. The worker must
// also finish its task within that limit, so the test does not share the CPUs with this package's other clusters.
func TestLateResultArrivesAtAnotherMember(t *testing.T) {
	c := startCluster(t, 2, false)
	link, err := relay.Start(c.nodes[0].addr)
	c.Must(err)
	defer link.Close()
	c.AwaitAdmitted(c.StartWorker("laptop", link.Addr()))
	tasks := site.LongTasks(6)
	c.Submit(c.AdmitModule("primes", site.Task{High: 100}.Chunk()), "late", tasks, site.ShortTimeouts())

	first := func(*site.Event) bool { return true }
	at := c.AwaitEvent("the worker computes", 0, []string{"ResultReturned"}, first)
	at = c.AwaitEvent("it holds another task", at, []string{"TaskAcked"}, first)
	link.Freeze()
	at = c.AwaitEvent("a task times out", at, []string{"ExecutionTimedOut"}, first)
	link.Bar(time.Hour)
	link.CutAll()
	c.AwaitEvent("a late result is accepted", at, []string{"AssignmentDispatched"}, func(e *site.Event) bool {
		return e.Fact.(*eventv1.AssignmentDispatched).Resumes > 0
	})

	c.startWorkers(1)
	c.AwaitVerified(tasks)
	c.CheckOutputs(c.stopAndCheck(), tasks)
}
