package cluster

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A largeRun has one chunk whose input, states and output all travel in blocks.
type largeRun struct {
	*testCluster
	want []byte // the output
	args []string
}

func (c *testCluster) newLargeRun(t *testing.T) largeRun {
	random := func(seed [32]byte) []byte {
		data := make([]byte, 20_000_000)
		_, _ = rand.NewChaCha8(seed).Read(data)
		return data
	}
	input := random([32]byte{})
	r := largeRun{testCluster: c, want: random(sha256.Sum256(input))}
	r.args = []string{
		"run", site.BuildProgram(t, "hoard"), "--input", c.WriteFile("input", input), "--memory", "256",
		"--arg", fmt.Sprint(len(r.want)), "--arg", "50m", "--time-limit", "1h",
	}
	return r
}

func (r largeRun) wantOutput(pipeline string, from *node) {
	r.Helper()
	file := filepath.Join(r.TempDir(), "output")
	r.MustRun("pipeline", "output", pipeline, "-o", file, "--address", "http://"+from.addr)
	if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, r.want) {
		r.Errorf("%s serves a wrong output of %d bytes: %v", from.name, len(got), err)
	}
}

// awaitLargeState waits until a chunk has recorded a state that travels in blocks.
func (r largeRun) awaitLargeState() {
	r.AwaitEvent("a large state is recorded", 0, []string{"SegmentsRecorded"}, func(e *site.Event) bool {
		return slices.ContainsFunc(e.Fact.(*eventv1.SegmentsRecorded).Segments, func(s *eventv1.Segment) bool {
			return s.End == segment.State && s.Output.Size > blocks.Threshold
		})
	})
}

func (c *testCluster) bucket() string { return filepath.Join(c.logDataDir, "..", "blobs") }

func (c *testCluster) logURL() string { return "esdb://" + c.logAddr + "?tls=false" }

func (c *testCluster) largeFiles() (names []string) {
	c.Must(filepath.WalkDir(c.bucket(), func(name string, entry fs.DirEntry, _ error) error {
		if info, err := entry.Info(); err == nil && info.Size() >= blocks.Size {
			names = append(names, name)
		}
		return nil
	}))
	return names
}

// The client uses a lean member, and each worker another member. One of those has the ledger, and drops history.
func TestLargeContentInACluster(t *testing.T) {
	soaktest.SkipRace(t)
	t.Parallel()
	cdn := site.NewProxy(t)
	c := newCluster(t, false)
	genesis, secrets := filepath.Join(c.LogDir, "genesis"), filepath.Join(c.LogDir, "cluster.json")
	c.Flags = append(c.Flags, "--mirror", cdn.URL)
	lean := c.addNode("--lean")
	payer := c.addNode(append([]string{"--mesh", "--mesh-genesis", genesis, "--mesh-listen", "/ip4/127.0.0.1/tcp/0"}, dropHistory...)...)
	other := c.addNode()
	dir := filepath.Join(c.Dir, payer.name)
	c.MustRun("genesis", "key", "--data-dir", dir)
	c.Must(os.Remove(secrets))
	c.MustRun("cluster", "invite", secrets, "--data-dir", dir)
	c.MustRun("genesis", "create", "--chain", "lab", "--validator", dir, "--endow", dir+"=100000000000,20000", "-o", genesis)
	c.start()
	cdn.ForwardTo(lean.addr)
	flags := []string{"--memory", "256", "--cache-dir=none"}
	workers := []*site.Worker{c.StartWorker("anna", payer.addr, flags...), c.StartWorker("bert", other.addr, flags...)}
	c.AwaitAdmitted(workers...)

	r := c.newLargeRun(t)
	pipeline := c.RunForID(append(r.args, "--detach")...)
	r.awaitLargeState()
	c.AwaitPipeline(pipeline)
	for _, x := range c.nodes {
		r.wantOutput(pipeline, x)
	}
	c.AwaitReceipts(workers...)
	c.Poll("the segments are paid", func() bool {
		var status struct{ Settlement struct{ Paid int } }
		c.RunJSON(0, "ledger", "status").JSON(t, &status)
		return status.Settlement.Paid >= 2
	})
	c.MustRun("audit", "replay", "--log", c.logURL(), "--blobs", c.bucket())

	log, err := kurrent.Open(t.Context(), c.logURL(), kurrent.Options{})
	c.Must(err)
	defer log.Close()
	for record, err := range log.ReadAll(t.Context(), 0, events.Filter{Types: []string{"AssignmentStripped", "SegmentsDropped"}}) {
		t.Errorf("the log has %s in %s: %v", record.Type, record.Stream, err)
	}
	c.MustRun("pipeline", "delete", pipeline, "--yes")
	c.Poll("the pipeline is dropped", func() bool {
		exists, err := logread.Optional(log, "pipeline-"+pipeline).Exists(t.Context())
		return err == nil && !exists
	})
	if left := c.largeFiles(); len(left) > 0 {
		t.Errorf("the deletion has left %q", left)
	}
	c.stopAndCheck()
}

// The backup is made between two segments. The workers use a lean member.
func TestRestoredClusterContinuesFromALargeState(t *testing.T) {
	soaktest.Only(t)
	soaktest.SkipRace(t)
	t.Parallel()
	c, backups := newCluster(t, false), filepath.Join(t.TempDir(), "backups")
	full, lean := c.addNode(), c.addNode("--lean")
	c.start()
	startWorkers := func() []*site.Worker {
		workers := []*site.Worker{c.StartWorker("anna", lean.addr, "--memory", "256"), c.StartWorker("bert", lean.addr, "--memory", "256")}
		c.AwaitAdmitted(workers...)
		return workers
	}
	workers := startWorkers()
	r := c.newLargeRun(t)
	pipeline := c.RunForID(append(r.args, "--detach")...)
	r.awaitLargeState()
	for _, w := range workers {
		w.Kill()
	}
	c.MustRun("backup", backups, "--address", "http://"+lean.addr)
	c.MustRun("backup", "verify", backups)
	full.Kill()
	lean.Kill()
	c.log.Kill()
	secrets := filepath.Join(c.LogDir, "cluster.json")
	for _, name := range []string{c.Dir, c.bucket(), c.logDataDir, secrets} {
		c.Must(os.RemoveAll(name))
	}

	c.startLogServer()
	var restored struct {
		ClusterFile string `json:"cluster_file"`
	}
	dir := filepath.Join(c.Dir, full.name)
	c.RunJSON(0, "restore", backups, "--data-dir", dir, "--log", c.logURL(), "--blobs", c.bucket()).JSON(t, &restored)
	c.Must(os.Rename(restored.ClusterFile, secrets))
	c.start()
	startWorkers()
	c.AwaitPipeline(pipeline)
	r.wantOutput(pipeline, lean)
	c.MustRun("audit", "replay", "--log", c.logURL(), "--blobs", c.bucket())
	if h := c.stopAndCheck(); h.Counts["SegmentsDropped"] > 0 || len(h.Contradicted()) > 0 {
		t.Errorf("%d drops of segments; contradicted results: %v", h.Counts["SegmentsDropped"], h.Contradicted())
	}
}
