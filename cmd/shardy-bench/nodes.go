package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/collector"
	"github.com/shardy-network/orchestrator/cmd/shardy/logserver"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

const roleLog = "log"

// node is one orchestrator process of a run with a cluster.
type node struct {
	name    string
	addr    string
	lean    bool
	process *child
	cluster operatorv1connect.ClusterServiceClient
}

// startNodes starts the log server and all nodes.
func (d *deployment) startNodes(ctx context.Context) (err error) {
	d.log, err = spawn(roleLog, filepath.Join(d.dir, "log.log"), "-role", roleLog, "-dir", d.data())
	if err != nil {
		return err
	}
	at, err := d.log.await(ctx)
	if err != nil {
		return err
	}
	d.logURL = "esdb://" + at + "?tls=false"
	secrets, err := identity.NewCluster("")
	if err != nil {
		return err
	}
	if err := secrets.Write(d.secrets()); err != nil {
		return err
	}
	for i := range d.cfg.nodes {
		n := &node{name: "node-" + strconv.Itoa(i+1), addr: "127.0.0.1:0", lean: i >= d.cfg.nodes-d.cfg.lean}
		d.nodes = append(d.nodes, n)
		d.meter.dirs = append(d.meter.dirs, filepath.Join(d.dir, n.name))
		if err := d.startNode(ctx, n); err != nil {
			return err
		}
	}
	d.server, d.addr = d.nodes[0].process, d.nodes[0].addr
	return d.awaitBalanced(ctx)
}

func (d *deployment) secrets() string { return filepath.Join(d.dir, "cluster.json") }

// startNode starts or restarts a node.
func (d *deployment) startNode(ctx context.Context, n *node) error {
	lean := "0"
	if n.lean {
		lean = "1"
	}
	var err error
	n.process, err = spawn(n.name, filepath.Join(d.dir, n.name+".log"), "-role", roleServer, "-addr", n.addr, "-lean", lean,
		"-dir", filepath.Join(d.dir, n.name), "-attest="+strconv.FormatBool(d.cfg.attest), "-allowance="+strconv.FormatBool(d.cfg.allowance), "-node", n.name,
		"-ringers="+strconv.FormatBool(d.cfg.ringers), "-log", d.logURL, "-shared", d.dir, "-tokens="+strconv.FormatBool(d.cfg.tokens))
	if err != nil {
		return err
	}
	if n.addr, err = n.process.await(ctx); err != nil {
		return err
	}
	n.cluster = operatorv1connect.NewClusterServiceClient(d.connect(n.addr).web, "http://"+n.addr)
	pids := []int{d.log.pid()}
	for _, x := range d.nodes {
		pids = append(pids, x.process.pid())
	}
	d.meter.groups[serverGroup] = pids
	return nil
}

// awaitBalanced waits until every node has joined the cluster and no shard is moving.
func (d *deployment) awaitBalanced(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout, errors.New("timed out waiting for the nodes to form a cluster"))
	defer cancel()
	for _, n := range d.nodes {
		for {
			c, err := n.cluster.GetCluster(ctx, &operatorv1.GetClusterRequest{})
			if err != nil {
				return fmt.Errorf("%s: %w", n.name, errors.Join(err, context.Cause(ctx)))
			}
			if len(c.GetMembers()) == len(d.nodes) && !shardsMoving(c) {
				break
			}
			if err := ctxtime.Sleep(ctx, 20*time.Millisecond); err != nil {
				return err
			}
		}
	}
	return nil
}

// shardsMoving reports whether any shard is moving to another node.
func shardsMoving(c *operatorv1.GetClusterResponse) bool {
	for _, s := range c.GetShards() {
		if s.GetNext() != "" {
			return true
		}
	}
	return false
}

// clusterCPU is the CPU time of a cluster's processes in seconds, summed by their kind.
type clusterCPU struct{ log, full, lean float64 }

// clusterCPU returns the zero value if the run has no cluster.
func (d *deployment) clusterCPU() (cpu clusterCPU) {
	if d.log == nil {
		return cpu
	}
	f := readForest()
	cpu.log = f.procs[d.log.pid()].cpu
	for _, n := range d.nodes {
		if n.lean {
			cpu.lean += f.procs[n.process.pid()].cpu
		} else {
			cpu.full += f.procs[n.process.pid()].cpu
		}
	}
	return cpu
}

// clusterCosts adds the CPU time that the log server has spent on each job, and that a member has spent on each job
// of its own. The client gives every member the same share of the jobs.
func (f metrics) clusterCosts(before, after clusterCPU, cfg config, jobs int) {
	if cfg.nodes == 1 {
		return
	}
	perJob := func(seconds float64, shares int) float64 {
		return round(ratio(1000*seconds, float64(jobs*shares)/float64(cfg.nodes)), 3)
	}
	f["cpu_log_ms_per_job"] = perJob(after.log-before.log, cfg.nodes)
	f["cpu_full_ms_per_own_job"] = perJob(after.full-before.full, cfg.nodes-cfg.lean)
	if cfg.lean > 0 {
		f["cpu_lean_ms_per_own_job"] = perJob(after.lean-before.lean, cfg.lean)
	}
}

func (d *deployment) stopNodes() {
	for _, n := range d.nodes {
		if n.process != nil {
			n.process.stop()
		}
	}
	if d.log != nil {
		d.log.stop()
	}
}

// serveLog runs the log server's child process.
func serveLog(ctx context.Context, cfg config) error {
	log, err := openLog(cfg.dir)
	if err != nil {
		return err
	}
	s, err := logserver.Start(ctx, log, "127.0.0.1:0", esdbserver.Config{})
	if err != nil {
		return errors.Join(err, log.Close())
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go collector.Pace(ctx, collector.OrchestratorFloor) // Pace garbage collection like `shardy log serve`.
	serveAs(s.Addr(), new(profiler).obey)
	return errors.Join(s.Close(), log.Close())
}

// configureMember configures a server as a member of the run's cluster.
func configureMember(c *orchestrator.Config, cfg config) error {
	secrets, err := identity.ReadCluster(filepath.Join(cfg.shared, "cluster.json"))
	if err != nil {
		return err
	}
	c.Node, c.LogURL, c.BlobURL = cfg.node, cfg.log, filepath.Join(cfg.shared, "blobs")
	c.Cluster = &orchestrator.ClusterConfig{Secrets: secrets, Lean: cfg.lean > 0}
	return nil
}
