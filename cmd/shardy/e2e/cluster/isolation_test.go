package cluster

import (
	"net/http"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/relay"
	"github.com/shardy-network/orchestrator/events/soaktest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// TestMemberWithoutLogHandsOverItsWorkers partitions the member that has all the workers from the
// log. The work must finish during the partition, and the member must get its share of the workers
// back afterwards.
func TestMemberWithoutLogHandsOverItsWorkers(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	c := newCluster(t, false)
	toLog, err := relay.Start(c.logAddr)
	c.Must(err)
	defer toLog.Close()
	healthy, cut := c.addNode(), c.addNode()
	cut.flags[1] = "esdb://" + toLog.Addr() + "?tls=false"
	c.start()
	c.AwaitAdmitted(c.StartWorker("worker-a", cut.addr), c.StartWorker("worker-b", cut.addr), c.StartWorker("worker-c", cut.addr))
	l := c.startLoad(t, 10)

	toLog.Freeze()
	c.Poll("the member reports that it is not ready", func() bool { return !cut.ready(t) })
	c.Poll("all workers are connected to the other member", func() bool { return healthy.workers(t) == 3 })
	status := c.Shardy("--address", "http://"+cut.addr, "cluster", "status")
	if !strings.Contains(status.Out, "cannot reach the log") || !strings.Contains(status.Out, "currently not a member") {
		t.Errorf("unexpected cluster status from the member that cannot reach the log:\n%s%s", status.Out, status.ErrOut)
	}
	c.AwaitPipeline(l.pipeline)

	toLog.Thaw()
	c.Poll("the member is ready and has a worker again", func() bool { return cut.ready(t) && cut.workers(t) == 1 })
	l.finish()
}

func (x *node) ready(t *testing.T) bool {
	t.Helper()
	res, err := http.Get("http://" + x.addr + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	return res.StatusCode == http.StatusOK
}

// workers returns the number of connected workers that the member reports for itself.
func (x *node) workers(t *testing.T) uint32 {
	t.Helper()
	res, err := x.cluster.GetCluster(t.Context(), &operatorv1.GetClusterRequest{})
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range res.Members {
		if m.Node == x.name {
			return m.GetWorkers()
		}
	}
	return 0
}
