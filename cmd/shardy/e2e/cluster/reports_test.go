package cluster

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

// Each member has one of the two workers. The search takes minutes, so it stays in its first segment.
func TestEveryMemberShowsTheReportsOfAllWorkers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, false)
	c.addNode()
	c.addNode("--lean")
	c.start()
	c.startWorkers(2)
	id := c.RunForID("run", "../../examples/wasm/collatz.wasm", "--input", c.WriteFile("limit", []byte("999999999")),
		"--time-limit", "1h", "--segment", "10m", "--detach")
	for _, x := range c.nodes {
		run := func(args ...string) string {
			return site.Command(t, nil, append([]string{"--address", "http://" + x.addr, "pipeline"}, args...)...).Out
		}
		c.Poll(x.name+" has the reports of both workers", func() bool {
			return strings.Count(run("tail", id, "--json"), `"stdout"`) == 2
		})
		if out := run("tail", id); !strings.Contains(out, "unverified") || !strings.Contains(out, "stdout| 837799 524\n") {
			t.Errorf("%s shows the output\n%s", x.name, out)
		}
		c.Poll(x.name+" shows the reported progress", func() bool { return strings.Contains(run("describe", id), "UNVERIFIED-PROGRESS") })
	}
	c.AwaitPage("/pipelines/"+id, "Latest output (unverified)")
	c.MustRun("pipeline", "cancel", id, "--yes")
	c.stopAndCheck()
}
