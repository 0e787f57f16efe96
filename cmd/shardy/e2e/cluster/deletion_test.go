package cluster

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestDeletionLeavesNoBytesInCluster(t *testing.T) {
	t.Parallel()
	deleteInCluster(t, false)
}

// TestDeletionLeavesNoBytesInPacks uses a log that stores no content.
func TestDeletionLeavesNoBytesInPacks(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	deleteInCluster(t, true)
}

func deleteInCluster(t *testing.T, plain bool) {
	c := startCluster(t, 2, plain)
	c.startWorkers(2)
	rng := site.Rand(t)
	run, dirs := c.NewMarkedRun(rng), []string{c.Dir, filepath.Dir(c.logDataDir)}
	c.RunMarked(run)

	others, primes := site.SmallTasks(rng, 50), c.AdmitModule("primes", (&site.Task{High: 1000}).Chunk())
	sent := c.StartSubmitting(primes, others, 10, 90*time.Second)
	c.DeleteMarked(run, dirs...)
	c.Must(<-sent)
	c.AwaitVerified(others)

	// The other member must not take the content for stored. It then deletes it without the first one.
	c.Addr = c.nodes[1].addr
	c.RunMarked(run)
	c.nodes[0].Kill()
	c.transport.current.Store(1)
	ctx, cancel := context.WithTimeout(t.Context(), site.Timeout(time.Minute))
	defer cancel()
	c.Poll("the killed member is lost", func() bool {
		names, _ := c.nodes[1].members(ctx)
		return len(names) == 1
	})
	c.DeleteMarked(run, dirs...)
	c.nodes = c.nodes[1:]
	c.stopAndCheck()
	c.CheckAuditCountsDeleted("--data-dir", c.logDataDir, "--blobs", filepath.Join(c.logDataDir, "..", "blobs"))
}
