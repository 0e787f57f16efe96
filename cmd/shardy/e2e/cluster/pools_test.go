package cluster

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestPoolAcrossMembers connects a pool's workers to one process and outsiders to both. The other process owns about half
// of the jobs, and must borrow the pool's workers for them. It also receives the operator's commands.
func TestPoolAcrossMembers(t *testing.T) {
	c := newCluster(t, false)
	p := site.QuickPolicy()
	p.Standard.AckTimeoutMs = 120_000
	text, err := protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(p)
	c.Must(err)
	c.Flags = append(c.Flags, "--policy", c.WriteFile("patient.json", text))
	c.addNode()
	c.addNode()
	c.start()
	far := c.nodes[1].addr
	c.MustRun("pool", "create", "office")
	kept, leaked := c.Invite("office"), c.Invite("office")
	outsiders := c.startWorkers(2)
	ann, thief := c.StartWorker("ann", far, "--invitation", kept), c.StartWorker("thief", far, "--invitation", leaked)
	c.AwaitAdmitted(ann, thief)
	module := c.AdmitModule("primes", site.Task{Low: 2, High: 100}.Chunk())
	tasks := site.SmallTasks(site.Rand(t), 24)
	c.SubmitToPool("office", module, "small", tasks)
	c.AwaitVerified(tasks)

	// The suspended worker holds its slots until they are taken away.
	head := c.Head()
	thief.Signal(process.Suspend)
	held := site.SmallTasks(site.Rand(t), 8)
	c.SubmitToPool("office", module, "held", held)
	var slot string
	c.AwaitEvent("the thief has a slot", head, []string{"AssignmentDispatched"}, func(e *site.Event) bool {
		slot = e.Stream
		return fmt.Sprintf("%x", e.Fact.(*eventv1.AssignmentDispatched).Worker) == thief.Key
	})
	begin := time.Now()
	c.MustRun("pool", "revoke", "office", leaked, "--yes")
	c.AwaitEvent("the slot is taken back", head, []string{"AssignmentStripped"}, func(e *site.Event) bool {
		return e.Stream == slot && e.Fact.(*eventv1.AssignmentStripped).Reason == eventv1.StripReason_STRIP_REASON_DRAINED
	})
	t.Logf("the slot was taken back after %s", time.Since(begin))
	thief.Signal(process.Resume)
	c.AwaitRefusal(thief, "revoked")
	c.AwaitRefusal(c.StartWorker("thief", c.nodes[0].addr, "--invitation", leaked), "revoked")
	c.StartWorker("bob", c.nodes[0].addr, "--invitation", kept)
	c.AwaitVerified(held)

	h := c.stopAndCheck()
	c.CheckOutputs(h, append(tasks, held...))
	for _, w := range outsiders {
		if n := h.Dispatched[w.Key]; n > 0 || h.Connected[w.Key] == 0 {
			t.Errorf("%s got %d slots in %d connections", w.Name, n, h.Connected[w.Key])
		}
	}
}
