package cluster

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// TestBackupUnderLoadAndRestore makes backups through each member while the cluster works, loses all
// machines, and finishes the work in a restored cluster.
func TestBackupUnderLoadAndRestore(t *testing.T) {
	t.Parallel()
	backUpAndRestore(t, false)
}

// TestBackupAndRestoreOnPlainLog is the same for a log that cannot store content, as EventStoreDB.
func TestBackupAndRestoreOnPlainLog(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	backUpAndRestore(t, true)
}

func backUpAndRestore(t *testing.T, plain bool) {
	c, to := newCluster(t, plain), filepath.Join(t.TempDir(), "backups")
	c.addNode()
	c.addNode("--lean")
	c.start()
	workers := c.startWorkers(2)
	l := c.startLoad(t, 10)
	backUp := func(turn int) {
		c.MustRun("backup", to, "--address", "http://"+c.nodes[turn%len(c.nodes)].addr)
	}
	for turn := 0; turn < 2 || len(l.sent) == 0; turn++ {
		backUp(turn)
	}
	for _, w := range workers {
		w.Kill()
	}
	open := site.SmallTasks(site.Rand(t), 10)
	c.Submit(c.AdmitModule("primes", open[0].Chunk()), "open", open, nil)
	l.tasks = append(l.tasks, open...)
	backUp(1)
	for _, x := range c.nodes {
		x.Kill()
	}
	c.log.Kill()
	bucket, secrets := filepath.Join(c.logDataDir, "..", "blobs"), filepath.Join(c.LogDir, "cluster.json")
	for _, name := range []string{c.Dir, filepath.Clean(bucket), c.logDataDir, secrets} {
		c.Must(os.RemoveAll(name))
	}

	c.startLogServer()
	log, first := "esdb://"+c.logAddr+"?tls=false", filepath.Join(c.Dir, c.nodes[0].name)
	var restored struct {
		Origin      string
		ClusterFile string `json:"cluster_file"`
	}
	c.RunJSON(0, "restore", to, "--data-dir", first, "--log", log, "--blobs", bucket).JSON(t, &restored)
	c.RunJSON(4, "restore", to, "--data-dir", t.TempDir(), "--log", log)
	c.Must(os.Rename(restored.ClusterFile, secrets))
	c.addNode() // This member builds a tree in a data directory that the restore has not seen.
	c.start()
	c.startWorkers(2)
	var checkpoints []string
	for _, x := range []*node{c.nodes[0], c.nodes[2]} {
		name := filepath.Join(c.Dir, x.name, "deployment-checkpoint")
		c.Poll(x.name+" signs under the new origin", func() bool {
			signed, _ := os.ReadFile(name)
			return strings.HasPrefix(string(signed), restored.Origin+"\n")
		})
		checkpoints = append(checkpoints, "--checkpoint", name)
	}
	status, err := c.System.GetStatus(t.Context(), &operatorv1.GetStatusRequest{})
	c.Must(err)
	key := hex.EncodeToString(status.ServerKey)
	backUp(2)
	c.MustRun("backup", "verify", to)
	l.finish()
	c.startLogServer()
	c.MustRun("audit", "replay", "--log", log, "--blobs", bucket)
	c.MustRun(append([]string{"audit", "verify", "--log", log, "--tiles", filepath.Join(first, "tree"), "--key", key}, checkpoints...)...)
}

// TestEveryMemberBacksUpTheLedger starts a new cluster with a ledger as the manual describes it.
func TestEveryMemberBacksUpTheLedger(t *testing.T) {
	t.Parallel()
	c := newCluster(t, false)
	genesis, secrets := filepath.Join(c.LogDir, "genesis"), filepath.Join(c.LogDir, "cluster.json")
	scheduled, manual := filepath.Join(t.TempDir(), "scheduled"), filepath.Join(t.TempDir(), "manual")
	c.addNode("--mesh", "--mesh-genesis", genesis, "--mesh-listen", "/ip4/127.0.0.1/tcp/0")
	other := c.addNode("--backup-to", scheduled, "--backup-every", "0")
	dir := filepath.Join(c.Dir, c.nodes[0].name)
	c.MustRun("genesis", "key", "--data-dir", dir)
	c.Must(os.Remove(secrets))
	c.MustRun("cluster", "invite", secrets, "--data-dir", dir)
	c.MustRun("genesis", "create", "--chain", "lab", "--validator", dir, "--endow", dir+"=100000,20000", "-o", genesis)
	c.start()
	at := []string{"--address", "http://" + other.addr}
	c.Poll("the other member forwards the ledger's calls", func() bool { return c.Shardy(append(at, "ledger", "status")...).Code == 0 })
	c.MustRun(append(at, "ledger", "transfer", strings.Repeat("ab", 32), "1", "--key", dir)...)

	c.MustRun(append(at, "backup", manual)...)
	c.MustRun(append(at, "backup", "now")...)
	c.Poll("the member has made its own backup", func() bool { return c.Shardy("backup", "verify", scheduled).Code == 0 })
	for _, to := range []string{manual, scheduled} {
		var report struct {
			Height int `json:"chain_height"`
		}
		c.RunJSON(0, "backup", "verify", to).JSON(t, &report)
		if report.Height == 0 {
			t.Errorf("%s has no blocks", to)
		}
	}
}
