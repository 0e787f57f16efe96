package cluster

import (
	"encoding/hex"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/logread"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

var dropHistory = []string{"--keep-history", "1s", "--discard-history"}

// TestMemberReturnsFromBehindTheHorizon drops history while a member is present, paused and stopped. That member then
// takes over. Both members may drop history.
func TestMemberReturnsFromBehindTheHorizon(t *testing.T) {
	t.Parallel()
	c := newCluster(t, false)
	first, second := c.addNode(dropHistory...), c.addNode(dropHistory...)
	c.start()
	c.startWorkers(2)
	logURL := "esdb://" + c.logAddr + "?tls=false"
	log, err := kurrent.Open(t.Context(), logURL, kurrent.Options{})
	c.Must(err)
	defer log.Close()
	rng := site.Rand(t)
	retained, primes := site.SmallTasks(rng, 10), c.AdmitModule("primes", (&site.Task{High: 1000}).Chunk())
	c.Submit(primes, "retained", retained, nil)
	c.AwaitVerified(retained)

	// Each run uploads the same content, so the members may have the entities of dropped streams in memory.
	run := c.NewMarkedRun(rng)
	runAndDrop := func() {
		c.RunMarked(run)
		c.MustRun("pipeline", "delete", run.ID, "--yes")
		c.Poll("the pipeline is dropped", func() bool {
			exists, err := logread.Optional(log, "pipeline-"+run.ID).Exists(t.Context())
			return err == nil && !exists
		})
	}
	awaitAlone := func(x *node) {
		c.Poll(x.name+" is alone", func() bool {
			names, self := x.members(t.Context())
			return self && len(names) == 1
		})
	}
	runAndDrop()

	second.Signal(process.Suspend)
	awaitAlone(first)
	runAndDrop()
	second.Signal(process.Resume)
	c.awaitFullMembership()

	// The second member stops with a pipeline in its indexes, and does not see the deletion.
	c.RunMarked(run)
	stale := run.ID
	c.Addr = second.addr
	c.AwaitListed(stale, "pipeline", "list")
	second.Kill()
	c.Addr = first.addr
	awaitAlone(first)
	c.MustRun("pipeline", "delete", stale, "--yes")
	runAndDrop()
	c.startNode(second)
	c.awaitFullMembership()

	first.Kill()
	c.Addr = second.addr
	c.transport.current.Store(1)
	awaitAlone(second)
	runAndDrop()
	c.AwaitListed(retained[0].ID, "job", "list")
	if out := c.MustRun("pipeline", "list", "--json").Out; strings.Contains(out, stale) {
		t.Errorf("a dropped pipeline is still listed:\n%s", out)
	}
	c.MustRun("audit", "explain", retained[0].ID)
	info, err := c.System.GetStatus(t.Context(), &operatorv1.GetStatusRequest{})
	c.Must(err)
	c.MustRun("audit", "verify", "--log", logURL, "--tiles", filepath.Join(c.Dir, second.name, "tree"), "--key", hex.EncodeToString(info.ServerKey))
	for r, err := range log.ReadAll(t.Context(), 0, events.Filter{Streams: []string{"pipeline-"}}) {
		t.Fatalf("the log still has %s: %v", r.Stream, err)
	}
	c.nodes = c.nodes[1:]
	c.CheckOutputs(c.stopAndCheck(), retained)
}

func TestHorizonIsRefusedOnAPlainLog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, true)
	x := c.addNode(dropHistory...)
	r := site.Command(t, nil, c.nodeArgs(x)...)
	if r.Code == 0 || !strings.Contains(r.ErrOut, "cannot drop history from EventStoreDB") {
		t.Errorf("exit %d\n%s", r.Code, r.ErrOut)
	}
}
