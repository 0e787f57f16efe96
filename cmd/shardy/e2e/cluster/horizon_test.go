package cluster

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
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

// TestCheckpointOutlivesItsSigner drops the end of a checkpoint after the only member that has signed it is gone.
func TestCheckpointOutlivesItsSigner(t *testing.T) {
	t.Parallel()
	c := newCluster(t, false)
	first, second := c.addNode(dropHistory...), c.addNode()
	c.start()
	c.startWorkers(2)
	logURL, tree := "esdb://"+c.logAddr+"?tls=false", filepath.Join(c.Dir, first.name, "tree")
	log, err := kurrent.Open(t.Context(), logURL, kurrent.Options{})
	c.Must(err)
	defer log.Close()
	hasSize := func(file string, size int64) bool {
		sizes, _ := os.ReadFile(filepath.Join(tree, file))
		return bytes.Contains(sizes, binary.BigEndian.AppendUint64(nil, uint64(size)))
	}

	// A bundle makes a member sign at once. The other may happen to sign the same size, and a drop always keeps the root
	// at a multiple of 256.
	rng, primes := site.Rand(t), c.AdmitModule("primes", (&site.Task{High: 1000}).Chunk())
	var saved string
	var size int64
	c.Addr = second.addr
	for size%256 == 0 || hasSize("sizes", size) {
		tasks := site.SmallTasks(rng, 2)
		c.Submit(primes, fmt.Sprint("signed after ", size), tasks[:1], nil)
		c.AwaitVerified(tasks[:1])
		c.MustRun("audit", "bundle", tasks[0].ID, "-o", filepath.Join(t.TempDir(), "bundle"))
		saved = c.AwaitPage("/checkpoint", "shardy/")
		head, err := checkpoint.Read([]byte(saved))
		c.Must(err)
		c.Submit(primes, fmt.Sprint("later than ", size), tasks[1:], nil)
		c.AwaitVerified(tasks[1:])
		size = head.Size
	}
	c.Poll("the first member knows the checkpoint", func() bool { return hasSize("cluster-sizes", size) })
	second.Kill()

	c.Addr = first.addr
	c.MustRun("tenant", "delete", "default", "--yes")
	c.Poll("the jobs are dropped", func() bool {
		for _, err := range log.ReadAll(t.Context(), 0, events.Filter{Streams: []string{"job-"}}) {
			c.Must(err)
			return false
		}
		return true
	})
	info, err := c.System.GetStatus(t.Context(), &operatorv1.GetStatusRequest{})
	c.Must(err)
	c.Must(first.Stop(t.Context()))
	c.MustRun("audit", "verify", "--log", logURL, "--tiles", tree, "--key", hex.EncodeToString(info.ServerKey),
		"--checkpoint", c.WriteFile("checkpoint", []byte(saved)))
}

// TestHorizonOnAPlainLog drops history with the means of EventStoreDB, and then takes the deployment to other logs.
func TestHorizonOnAPlainLog(t *testing.T) {
	t.Parallel()
	c, backups := newCluster(t, true), filepath.Join(t.TempDir(), "backups")
	first := c.addNode("--keep-history", "1s", "--backup-to", backups, "--backup-every", "0")
	c.addNode("--lean")
	c.start()
	c.startWorkers(2)
	logURL, bucket := "esdb://"+c.logAddr+"?tls=false", filepath.Join(c.logDataDir, "..", "blobs")
	log, err := kurrent.Open(t.Context(), logURL, kurrent.Options{})
	c.Must(err)
	defer log.Close()
	rng := site.Rand(t)
	retained, expired := site.SmallTasks(rng, 3), site.SmallTasks(rng, 1)
	primes := c.AdmitModule("primes", (&site.Task{High: 1000}).Chunk())
	c.Submit(primes, "retained", retained, nil)
	c.Submit(primes, "expired", expired, nil)
	c.AwaitVerified(slices.Concat(retained, expired))
	once := c.NewMarkedRun(rng, "--request-id", "once")
	c.RunMarked(once)
	run := c.NewMarkedRun(rng) // It replaces the input files of the first.
	c.RunMarked(run)
	c.MustRun("pipeline", "delete", run.ID, "--yes")
	c.MustRun("pipeline", "delete", once.ID, "--yes")
	c.MustRun("job", "delete", expired[0].ID, "--yes")
	c.Poll("only the retained work is left", func() bool {
		c.Shardy("backup", "now") // It is refused while another backup is running.
		deleted := 0
		for _, err := range log.ReadAll(t.Context(), 0, events.Filter{Types: []string{"ContentDeleted"}}) {
			c.Must(err)
			deleted++
		}
		return deleted == 0
	})
	c.Must(log.(*kurrent.Log).FinishDrop(t.Context()))

	if r := c.Shardy("job", "describe", expired[0].ID); !strings.Contains(r.ErrOut, "were dropped from the log") {
		t.Errorf("a dropped job is described as:\n%s%s", r.Out, r.ErrOut)
	}
	repeated, err := c.Jobs.SubmitJobs(t.Context(), site.NewSubmitRequest(primes, "expired", expired, nil))
	if answer := fmt.Sprint(repeated, err); !strings.Contains(answer, "was dropped with old history") {
		t.Errorf("a repeated request gets the answer %s", answer)
	}
	if r := c.Shardy(once.Args()...); r.Code == 0 || !strings.Contains(r.ErrOut+r.Out, "was dropped with old history") {
		t.Errorf("a repeated run: exit %d\n%s%s", r.Code, r.Out, r.ErrOut)
	}
	c.RunMarked(run) // The streams of its uploads are used again.
	c.addNode()      // This member builds its indexes from the gaps.
	c.startNode(c.nodes[2])
	c.awaitFullMembership()
	c.Addr = c.nodes[2].addr
	c.AwaitListed(retained[0].ID, "job", "list")
	c.MustRun("audit", "explain", retained[0].ID)
	info, err := c.System.GetStatus(t.Context(), &operatorv1.GetStatusRequest{})
	c.Must(err)
	c.MustRun("backup", backups+"-late")
	c.Poll("the backup has the drops", func() bool { return c.Shardy("backup", "now", "--address", "http://"+first.addr).Code == 0 })
	for _, x := range c.nodes {
		c.Must(x.Stop(t.Context()))
	}
	dir := filepath.Join(c.Dir, first.name)
	audit := func(args ...string) {
		t.Helper()
		r := c.MustRun(append([]string{"audit"}, args...)...)
		if text := r.Out + r.ErrOut; strings.Contains(text, "scavenge") {
			t.Errorf("audit %s warns of the drop:\n%s", args[0], text)
		}
	}
	audit("replay", "--log", logURL, "--blobs", bucket)
	audit("verify", "--log", logURL, "--tiles", filepath.Join(dir, "tree"), "--key", hex.EncodeToString(info.ServerKey))

	_, target := c.StartServer("target", "log", "serve", "--data-dir", t.TempDir(), "--listen", site.FreeAddress(t), "--plain")
	targetURL, targetBucket := "esdb://"+target+"?tls=false", filepath.Join(t.TempDir(), "blobs")
	restore := func(from string) site.Result {
		return c.Shardy("restore", from, "--data-dir", t.TempDir(), "--log", targetURL, "--blobs", targetBucket)
	}
	if r := restore(backups + "-late"); r.Code == 0 || !strings.Contains(r.ErrOut, "only a whole history") {
		t.Errorf("the restore of a backup with gaps: exit %d\n%s", r.Code, r.ErrOut)
	}
	if r := restore(backups); r.Code != 0 {
		t.Fatalf("the restore of the whole history: exit %d\n%s", r.Code, r.ErrOut)
	}
	audit("replay", "--log", targetURL, "--blobs", targetBucket)
	c.MustRun("restore", backups+"-late", "--data-dir", t.TempDir())
	c.MustRun("log", "copy", "--data-dir", dir, "--from", logURL, "--blobs", bucket)
	c.Must(c.log.Stop(t.Context()))
	if r := site.Command(t, nil, "log", "serve", "--data-dir", c.logDataDir, "--listen", c.logAddr); !strings.Contains(r.ErrOut, "--plain") {
		t.Errorf("the log server without --plain: exit %d\n%s", r.Code, r.ErrOut)
	}
}
