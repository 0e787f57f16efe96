package cluster

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/receipts"
)

// TestNoReceiptForJobPaidBeforeRestore computes paid jobs again at members with and without a ledger node. A worker
// that stays connected requests no receipt for a minute, and so gets the same ones as a worker of an earlier release.
func TestNoReceiptForJobPaidBeforeRestore(t *testing.T) {
	t.Parallel()
	c := newCluster(t, false)
	genesis, secrets := filepath.Join(c.LogDir, "genesis"), filepath.Join(c.LogDir, "cluster.json")
	payer := c.addNode("--mesh", "--mesh-genesis", genesis, "--mesh-listen", "/ip4/127.0.0.1/tcp/0")
	other := c.addNode()
	dir := filepath.Join(c.Dir, payer.name)
	c.MustRun("genesis", "key", "--data-dir", dir)
	c.Must(os.Remove(secrets))
	c.MustRun("cluster", "invite", secrets, "--data-dir", dir)
	c.MustRun("genesis", "create", "--chain", "lab", "--rules", "1", "--validator", dir, "--endow", dir+"=100000,20000", "-o", genesis)
	c.start()

	tasks := site.SmallTasks(site.Rand(t), 4)
	primes := c.AdmitModule("primes", tasks[0].Chunk())
	compute := func(key string, i int) {
		c.Submit(primes, key, tasks[i:i+1], nil)
		c.AwaitVerified(tasks[i : i+1])
	}
	startWorkers := func(name string, a, b *node) []*site.Worker {
		all := []*site.Worker{c.StartWorker(name+"-a", a.addr), c.StartWorker(name+"-b", b.addr)}
		c.AwaitAdmitted(all...)
		return all
	}
	backups := filepath.Join(t.TempDir(), "backups")
	c.MustRun("backup", backups)
	workers := startWorkers("lost", payer, other)
	compute("first", 0)
	compute("second", 1)
	c.Poll("the jobs are paid", func() bool {
		var status struct{ Settlement struct{ Paid any } }
		c.RunJSON(0, "ledger", "status").JSON(t, &status)
		return fmt.Sprint(status.Settlement.Paid) == "2"
	})
	c.MustRun("backup", backups) // A restore of the first backup has this one's chain.
	c.stopWorkers(workers)
	c.restore(backups, "--backup", "1")

	// After its first start, the other member no longer lists the one with the ledger.
	c.startNode(other)
	c.Poll("the lost members are removed", func() bool {
		names, _ := other.members(t.Context())
		return slices.Equal(names, []string{other.name})
	})
	c.Must(other.Stop(t.Context()))
	c.startNode(other)
	workers = startWorkers("alone", other, other)
	compute("first", 0)
	c.stopWorkers(workers)
	if got := c.receiptedJobs(workers...); len(got) > 0 {
		t.Errorf("while the member with the ledger is down, there are receipts for %v, which was paid", got)
	}

	// The operator states that the cluster has left its ledger. A restart does not undo that.
	c.Must(os.Remove(filepath.Join(c.logDataDir, "..", "blobs", "ledger-member")))
	c.Must(other.Stop(t.Context()))
	c.startNode(other)
	workers = startWorkers("left", other, other)
	compute("left", 3)
	c.stopWorkers(workers)
	if got := c.receiptedJobs(workers...); !slices.Equal(got, []string{tasks[3].ID}) {
		t.Errorf("after the cluster has left its ledger, there are receipts for %v, want %s", got, tasks[3].ID)
	}

	payer.flags = append(payer.flags, "--mesh-fresh-log")
	c.startNode(payer)
	c.awaitFullMembership()
	workers = startWorkers("together", payer, other) // The load is even, so neither is moved.
	compute("second", 1)
	compute("new", 2)
	for _, w := range workers {
		c.Poll(w.Name+" has a receipt for the new job", func() bool { return slices.Contains(c.receiptedJobs(w), tasks[2].ID) })
		if got := c.receiptedJobs(w); len(got) > 1 {
			t.Errorf("%s has receipts for %v, want only %s", w.Name, got, tasks[2].ID)
		}
	}
}

// stopWorkers stops workers gracefully, so that they collect the receipts that are due.
func (c *testCluster) stopWorkers(workers []*site.Worker) {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), site.Timeout(30*time.Second))
	defer cancel()
	for _, w := range workers {
		c.Must(w.Stop(ctx))
	}
}

// receiptedJobs returns the jobs for which any of the workers has a receipt.
func (c *testCluster) receiptedJobs(workers ...*site.Worker) []string {
	c.Helper()
	jobs := map[string]bool{}
	for _, w := range workers {
		var listed struct{ Receipts []struct{ Job string } }
		dir := receipts.Beside(filepath.Join(c.LogDir, w.Name+".key"))
		c.RunJSON(0, "worker", "receipts", "--receipts-dir", dir).JSON(c.T, &listed)
		for _, r := range listed.Receipts {
			jobs[r.Job] = true
		}
	}
	return slices.Sorted(maps.Keys(jobs))
}

// restore loses all machines, and restores a backup into the first member's directory. It starts only the log server.
func (c *testCluster) restore(backups string, flags ...string) {
	c.Helper()
	for _, x := range c.nodes {
		x.Kill()
	}
	c.log.Kill()
	bucket, secrets := filepath.Join(c.logDataDir, "..", "blobs"), filepath.Join(c.LogDir, "cluster.json")
	for _, name := range []string{c.Dir, bucket, c.logDataDir, secrets} {
		c.Must(os.RemoveAll(name))
	}
	c.startLogServer()
	args := []string{
		"restore", backups, "--data-dir", filepath.Join(c.Dir, c.nodes[0].name),
		"--log", "esdb://" + c.logAddr + "?tls=false", "--blobs", bucket,
	}
	var restored struct {
		ClusterFile string `json:"cluster_file"`
	}
	c.RunJSON(0, append(args, flags...)...).JSON(c.T, &restored)
	c.Must(os.Rename(restored.ClusterFile, secrets))
}
