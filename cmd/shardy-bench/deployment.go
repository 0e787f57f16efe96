package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// The values of -role, which select what a child process runs.
const (
	roleServer = "server"
	roleWorker = "worker"
	roleIdle   = "idle"
)

// deployment is the server, the workers and the client of one run.
type deployment struct {
	cfg     config
	run     string // random id of the run, from which worker keys are derived
	dir     string // holds the run's files; the server's data is in dir/server by default
	addr    string // the server's host:port
	server  *child
	workers []*child
	client  *client
	meter   *meter

	prefilled uint64 // the number of jobs that prefill has run, each with its own payload

	log    *child // the log server; nil with a single node
	logURL string
	nodes  []*node
}

// roster describes a run's workers: the number of processes, the number of workers in each, and
// whether the workers of a process share an owner key.
type roster struct {
	processes, each int
	owned           bool
	fuelPerMs       []uint64 // the benchmarked speed of each worker; nil if speeds do not matter
	spareKeys       []int    // for each worker with a speed, the number of its further keys
}

// deploy records the run's workers in the log as already benchmarked, starts the server, connects a
// client and submits the benchmark's module. If -past is set, it then runs that many jobs.
func deploy(ctx context.Context, cfg config, r roster) (*deployment, error) {
	dir, err := filepath.Abs(filepath.Join(cfg.data, "shardy-"+strconv.Itoa(os.Getpid())))
	if err != nil {
		return nil, err
	}
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		return nil, err
	}
	d := &deployment{cfg: cfg, run: rand.Text(), dir: dir, addr: "127.0.0.1:0", meter: &meter{groups: map[string][]int{}}}
	d.meter.dirs = []string{d.data()}
	workers := enrolledWorkers(d.run, r.processes, r.each, r.owned)
	for i, speed := range r.fuelPerMs {
		workers[i].fuelPerMs = speed
		for n := range r.spareKeys[i] {
			workers = append(workers, enrolledWorker{key: public(keyOf(d.run, n+1, i)), fuelPerMs: speed})
		}
	}
	err = enrol(ctx, d.data(), workers)
	if err == nil {
		err = d.startServer(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, d.close())
	}
	d.client = d.connect(d.addr)
	d.client.requestIDs = cfg.requestIDs
	for _, n := range d.nodes[min(1, len(d.nodes)):] {
		d.client.others = append(d.client.others, d.connect(n.addr))
	}
	if err = d.client.admit(ctx); err == nil && cfg.past > 0 {
		err = d.prefill(ctx, cfg.past)
	}
	if err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

// connect returns a client of one of the run's servers, with the admin's token if they require one.
func (d *deployment) connect(addr string) *client {
	if d.cfg.hasTokens() {
		return newClient(addr).withToken(adminSecret)
	}
	return newClient(addr)
}

func (d *deployment) data() string { return cmp.Or(d.cfg.serverDir, filepath.Join(d.dir, "server")) }

// startServer starts the server. A restarted server keeps its address and data directory.
func (d *deployment) startServer(ctx context.Context) error {
	if d.cfg.nodes > 1 {
		return d.startNodes(ctx)
	}
	var err error
	d.server, err = spawn(roleServer, filepath.Join(d.dir, "server.log"), "-role", roleServer, "-mode", d.cfg.mode, "-mirror", d.cfg.content.mirror,
		"-addr", d.addr, "-dir", d.data(), "-attest="+strconv.FormatBool(d.cfg.attest), "-allowance="+strconv.FormatBool(d.cfg.allowance),
		"-ringers="+strconv.FormatBool(d.cfg.ringers), "-mesh", strconv.Itoa(d.cfg.mesh), "-share", strconv.FormatFloat(d.cfg.share, 'f', -1, 64),
		"-keep-history", d.cfg.history.keep.String())
	if err != nil {
		return err
	}
	if d.addr, err = d.server.await(ctx); err != nil {
		return err
	}
	d.meter.groups[serverGroup] = []int{d.server.pid()}
	return nil
}

func (d *deployment) stopWorkers() {
	for _, w := range d.workers {
		w.stop()
	}
	d.workers, d.meter.groups[workerGroup] = nil, nil
}

// startWorker starts a worker process that connects to addr and takes the time hold for each task.
// The process has its own owner key, so its workers form one identity group. startWorker does not
// wait for them to be admitted.
func (d *deployment) startWorker(addr string, hold time.Duration) error {
	id := len(d.workers)
	w, err := spawn(roleWorker+strconv.Itoa(id), filepath.Join(d.dir, "worker"+strconv.Itoa(id)+".log"), "-role", roleWorker,
		"-id", strconv.Itoa(id), "-addr", addr, "-dir", d.dir, "-run", d.run, "-agents", strconv.Itoa(d.cfg.agents),
		"-mode", d.cfg.mode, "-session", d.cfg.history.session.String(), "-hold", hold.String(), "-attest="+strconv.FormatBool(d.cfg.attest))
	if err != nil {
		return err
	}
	d.workers = append(d.workers, w)
	d.meter.groups[workerGroup] = append(d.meter.groups[workerGroup], w.pid())
	return nil
}

// startWorkers starts worker processes and waits until all their connections are admitted.
func (d *deployment) startWorkers(ctx context.Context, n int) error {
	for i := range n {
		if err := d.startWorker(d.addressesFor(i), 0); err != nil {
			return err
		}
	}
	return d.awaitWorkers(ctx, n*d.cfg.agents)
}

// addressesFor returns the addresses, separated by commas, to which the connections of a worker
// process go in turn. They are spread over all nodes unless -apart is set.
func (d *deployment) addressesFor(process int) string {
	if len(d.nodes) == 0 {
		return d.addr
	}
	if d.cfg.apart {
		return d.nodes[process%len(d.nodes)].addr
	}
	var all []string
	for i := range d.nodes {
		all = append(all, d.nodes[(process+i)%len(d.nodes)].addr)
	}
	return strings.Join(all, ",")
}

// awaitWorkers polls until n connections are admitted.
func (d *deployment) awaitWorkers(ctx context.Context, n int) error {
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout, fmt.Errorf("timed out waiting for %d workers to be admitted", n))
	defer cancel()
	clients := []*client{d.client} // Each node counts only its own workers.
	for _, other := range d.nodes[min(1, len(d.nodes)):] {
		clients = append(clients, d.connect(other.addr))
	}
	for {
		connected := 0
		for _, c := range clients {
			st, err := c.system.GetStatus(ctx, &operatorv1.GetStatusRequest{})
			if err != nil {
				return fmt.Errorf("get status: %w", errors.Join(err, context.Cause(ctx)))
			}
			for _, t := range st.GetWorkers() {
				if t.GetTier() > 0 {
					connected += int(t.GetConnected())
				}
			}
		}
		if connected >= n {
			return nil
		}
		if err := ctxtime.Sleep(ctx, 20*time.Millisecond); err != nil {
			return err
		}
	}
}

// close stops all processes and, unless -keep is set, removes the run's directory.
func (d *deployment) close() error {
	d.stopWorkers()
	if d.server != nil && len(d.nodes) == 0 {
		d.server.stop()
	}
	d.stopNodes()
	if d.cfg.keep {
		return nil
	}
	return os.RemoveAll(d.dir)
}
