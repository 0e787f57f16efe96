package cluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// testCluster is an orchestrator that consists of several processes, together with their log
// server. Like the command line, its API clients fail over to the next member when one does not
// respond.
type testCluster struct {
	*site.Site
	nodes      []*node
	log        *process.Process
	logAddr    string
	logDataDir string // the log server's data directory
	// The log offers only EventStoreDB's features, so an append cannot be conditional on another
	// stream.
	plain     bool
	transport *failoverTransport
}

// node is a member process with a fixed address.
type node struct {
	*process.Process
	name, addr string
	flags      []string
	cluster    operatorv1connect.ClusterServiceClient
}

// startCluster starts a log server and n members that share its log.
func startCluster(t *testing.T, n int, plain bool) *testCluster {
	t.Helper()
	c := newCluster(t, plain)
	for range n {
		c.addNode()
	}
	c.start()
	return c
}

func newCluster(t *testing.T, plain bool) *testCluster {
	t.Helper()
	return newClusterWithPolicy(t, site.QuickPolicy(), plain)
}

func newClusterWithPolicy(t *testing.T, p *eventv1.Policy, plain bool) *testCluster {
	t.Helper()
	soaktest.SkipShort(t)
	c := &testCluster{Site: site.New(t, p), logDataDir: filepath.Join(t.TempDir(), "log"), logAddr: site.FreeAddress(t), plain: plain}
	c.startLogServer()
	site.Command(t, nil, "cluster", "invite", filepath.Join(c.LogDir, "cluster.json"))
	return c
}

// addNode configures another member without starting it.
func (c *testCluster) addNode(flags ...string) *node {
	x := &node{name: fmt.Sprintf("node-%c", 'a'+len(c.nodes)), addr: site.FreeAddress(c)}
	x.flags = append([]string{
		"--log", "esdb://" + c.logAddr + "?tls=false", "--blob-url", filepath.Join(c.logDataDir, "..", "blobs"),
		"--cluster", filepath.Join(c.LogDir, "cluster.json"),
	}, flags...)
	c.nodes = append(c.nodes, x)
	return x
}

func (c *testCluster) start() {
	c.Helper()
	for _, x := range c.nodes {
		c.startNode(x)
	}
	c.awaitFullMembership()
	c.transport = &failoverTransport{nodes: c.nodes, base: &http.Transport{}}
	c.Cleanup(c.transport.base.CloseIdleConnections)
	c.Addr = c.nodes[0].addr
	c.UseHTTPClient(&http.Client{Transport: c.transport})
}

func (c *testCluster) nodeArgs(x *node) []string {
	serve := []string{"serve", "--node", x.name, "--data-dir", filepath.Join(c.Dir, x.name), "--listen", x.addr}
	return slices.Concat(serve, c.Flags, x.flags)
}

// startNode starts a member and waits until it serves. Its address is the same on every start.
func (c *testCluster) startNode(x *node) {
	c.Helper()
	x.Process, x.addr = c.StartServer(x.name, c.nodeArgs(x)...)
	x.cluster = operatorv1connect.NewClusterServiceClient(http.DefaultClient, "http://"+x.addr)
}

// startLogServer starts the log server. Its address is the same on every start.
func (c *testCluster) startLogServer() {
	c.Helper()
	c.log, c.logAddr = c.StartServer("log-server", "log", "serve", "--data-dir", c.logDataDir, "--listen", c.logAddr,
		"--plain="+strconv.FormatBool(c.plain))
}

// members returns the names of the members that x knows, and whether x is currently a member
// itself.
func (x *node) members(ctx context.Context) (names []string, self bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	res, err := x.cluster.GetCluster(ctx, &operatorv1.GetClusterRequest{})
	if err != nil {
		return nil, false
	}
	for _, m := range res.Members {
		names = append(names, m.Node)
	}
	return names, res.Member
}

// awaitFullMembership waits until every process reports all processes as members.
func (c *testCluster) awaitFullMembership() {
	c.Helper()
	c.Poll("all processes are members", func() bool {
		for _, x := range c.nodes {
			if names, self := x.members(c.Context()); !self || len(names) != len(c.nodes) {
				return false
			}
		}
		return true
	})
}

// startWorkers starts n workers, spread over the members, and waits until they are admitted.
func (c *testCluster) startWorkers(n int, args ...string) (all []*site.Worker) {
	c.Helper()
	for i := range n {
		all = append(all, c.StartWorker(fmt.Sprintf("worker-%c", 'a'+i), c.nodes[i%len(c.nodes)].addr, args...))
	}
	c.AwaitAdmitted(all...)
	return all
}

// stopAndCheck stops the members and the log server, audits the log and returns its history.
func (c *testCluster) stopAndCheck() *site.History {
	c.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context()), site.Timeout(30*time.Second))
	defer cancel()
	for _, x := range c.nodes {
		if err := x.Stop(ctx); err != nil {
			c.Errorf("stopping %s: %v", x.name, err)
		}
	}
	if c.plain { // Replay through the server, because the acceptable findings depend on the log's capabilities.
		r := c.Shardy("audit", "replay", "--log", "esdb://"+c.logAddr+"?tls=false", "--json")
		if r.Code != 0 {
			c.Errorf("audit replay: exit %d\n%s%s", r.Code, r.Out, r.ErrOut)
		}
		c.Log(r.Out)
	}
	if err := c.log.Stop(ctx); err != nil {
		c.Errorf("stopping the log server: %v", err)
	}
	logSite := *c.Site
	logSite.Dir = c.logDataDir
	if !c.plain {
		logSite.CheckLog()
	}
	return logSite.ReadHistory()
}

// failoverTransport sends each request to the current member, and moves on to the next member if
// that one is unreachable or unavailable.
type failoverTransport struct {
	nodes    []*node
	base     *http.Transport
	current  atomic.Int64
	failures atomic.Int64 // number of requests that no member answered
}

func (w *failoverTransport) RoundTrip(req *http.Request) (res *http.Response, err error) {
	var body []byte
	if req.Body != nil {
		if body, err = io.ReadAll(req.Body); err != nil {
			return nil, err
		}
		_ = req.Body.Close()
	}
	for try := range 4 * len(w.nodes) {
		x := w.nodes[int(w.current.Load())%len(w.nodes)]
		next := req.Clone(req.Context())
		next.URL.Host, next.Host, next.Body = x.addr, x.addr, io.NopCloser(bytes.NewReader(body))
		res, err = w.base.RoundTrip(next)
		if err == nil && res.StatusCode != http.StatusServiceUnavailable || req.Context().Err() != nil {
			return res, err
		}
		if res != nil {
			_ = res.Body.Close()
			res, err = nil, fmt.Errorf("%s: %s", x.name, res.Status)
		}
		w.current.Add(1)
		if (try+1)%len(w.nodes) == 0 {
			time.Sleep(100 * time.Millisecond)
		}
	}
	w.failures.Add(1)
	return nil, err
}
