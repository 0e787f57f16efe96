package cluster

import (
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

func TestMirrorFillsFromAnotherMember(t *testing.T) {
	cdn := site.NewProxy(t)
	c := newCluster(t, false)
	c.Flags = append(c.Flags, "--mirror", cdn.URL)
	c.addNode()
	c.addNode()
	c.start()
	cdn.ForwardTo(c.nodes[0].addr)
	c.AwaitAdmitted(c.StartWorker("a", c.nodes[1].addr, "--cache-dir=none"), c.StartWorker("b", c.nodes[1].addr, "--cache-dir=none"))
	data := site.SharedText("cluster")
	c.RunShared("", data)
	if len(cdn.Downloads("mirror", data)) == 0 {
		t.Error("the mirror got nothing for the tickets of the other member")
	}
}
