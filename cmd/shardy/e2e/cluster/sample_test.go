package cluster

import (
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

// TestBoundHoldsAgainstColluders has only colluders compute a run with one replica. A second run
// reuses the corrected verdicts, and the deletion of both leaves no bytes.
func TestBoundHoldsAgainstColluders(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2, false)
	c.startWorkers(2, "--dishonest", "collude")
	run := c.NewLongMarkedRun(site.Rand(t), 9, "--redundancy", "1", "--max-wrong-per-million", "1000")
	c.RunMarked(run)
	first := run.ID
	c.Addr = c.nodes[1].addr
	c.AwaitAdmitted(c.StartWorker("honest", c.Addr))
	c.RunMarked(run)
	c.MustRun("pipeline", "delete", run.ID, "--yes")
	run.ID = first
	c.DeleteMarked(run, c.Dir, filepath.Dir(c.logDataDir))
	if h := c.stopAndCheck(); h.Counts["WorkersDistrusted"] == 0 || h.Counts["VerdictReused"] == 0 {
		t.Errorf("no worker was distrusted, or no verdict was reused: %v", h.Counts)
	}
}
