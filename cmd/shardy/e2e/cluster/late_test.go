package cluster

import (
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/relay"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A worker's network falls silent until its tasks have timed out. It then brings their results to another
// member, and the audit accepts the log.
func TestLateResultArrivesAtAnotherMember(t *testing.T) {
	t.Parallel()
	c := newCluster(t, false)
	link, otherLink := c.addNodeBehindRelay(), c.addNodeBehindRelay()
	c.start()
	otherLink.Freeze() // Otherwise the worker would move to that member before the time limit.
	c.AwaitAdmitted(c.StartWorker("laptop", link.Addr()))
	tasks := site.LongTasks(6)
	limit := &operatorv1.PolicyOverrides{MaxExecutionTimeoutMs: uint32(site.Scale(10 * time.Second).Milliseconds())}
	c.Submit(c.AdmitModule("primes", site.Task{High: 100}.Chunk()), "late", tasks, limit)

	first := func(*site.Event) bool { return true }
	at := c.AwaitEvent("the worker computes", 0, []string{"ResultReturned"}, first)
	at = c.AwaitEvent("it holds another task", at, []string{"TaskAcked"}, first)
	link.Freeze()
	at = c.AwaitEvent("a task times out", at, []string{"ExecutionTimedOut"}, first)
	link.Bar(time.Hour)
	link.CutAll()
	otherLink.Thaw()
	c.AwaitEvent("a late result is accepted", at, []string{"AssignmentDispatched"}, func(e *site.Event) bool {
		return e.Fact.(*eventv1.AssignmentDispatched).Resumes > 0
	})

	c.startWorkers(1)
	c.AwaitVerified(tasks)
	c.CheckOutputs(c.stopAndCheck(), tasks)
}

// addNodeBehindRelay configures a member that workers reach only through the returned relay.
func (c *testCluster) addNodeBehindRelay() *relay.Relay {
	c.Helper()
	x := c.addNode()
	link, err := relay.Start(x.addr)
	c.Must(err)
	c.Cleanup(func() { _ = link.Close() })
	x.flags = append(x.flags, "--cluster-url", "http://"+link.Addr())
	return link
}
