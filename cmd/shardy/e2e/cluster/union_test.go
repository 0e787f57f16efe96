package cluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	"github.com/shardy-network/orchestrator/cmd/shardy/process"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// union is an orchestrator of several processes. Its clients go to the next process when one does not answer, as those of
// the command line do.
type union struct {
	*site.Site
	nodes  []*node
	log    *process.Process
	logAt  string
	folder string // of the log server
	plain  bool   // its log offers only what EventStoreDB does: no conditions on other streams
	way    *way
}

// node is one process, with an address that stays.
type node struct {
	*process.Process
	name, addr string
	flags      []string
	cluster    operatorv1connect.ClusterServiceClient
}

// open starts a log server and n processes that share its log.
func open(t *testing.T, n int, plain bool) *union {
	t.Helper()
	u := prepare(t, plain)
	for range n {
		u.add()
	}
	u.start()
	return u
}

func prepare(t *testing.T, plain bool) *union {
	t.Helper()
	site.Long(t)
	u := &union{Site: site.OnDataDir(t, site.QuickPolicy()), folder: filepath.Join(t.TempDir(), "log"), logAt: site.FreeAddress(t), plain: plain}
	u.runLog()
	site.Command(t, nil, "cluster", "invite", filepath.Join(u.Logs, "cluster.json"))
	return u
}

// add plans one more process.
func (u *union) add(flags ...string) *node {
	x := &node{name: fmt.Sprintf("node-%c", 'a'+len(u.nodes)), addr: site.FreeAddress(u)}
	x.flags = append([]string{
		"--log", "esdb://" + u.logAt + "?tls=false", "--blob-url", filepath.Join(u.folder, "..", "blobs"),
		"--cluster", filepath.Join(u.Logs, "cluster.json"),
	}, flags...)
	u.nodes = append(u.nodes, x)
	return x
}

func (u *union) start() {
	u.Helper()
	for _, x := range u.nodes {
		u.run(x)
	}
	u.whole()
	u.way = &way{nodes: u.nodes, web: &http.Transport{}}
	u.Cleanup(u.way.web.CloseIdleConnections)
	u.Addr = u.nodes[0].addr
	u.Speak(&http.Client{Transport: u.way})
}

// run starts a process, at the same address each time.
func (u *union) run(x *node) {
	u.Helper()
	address := filepath.Join(u.Logs, x.name+".address")
	ctx, cancel := context.WithTimeout(u.Context(), site.Timeout(20*time.Second))
	defer cancel()
	p, err := u.Group.Start(x.name, append(append([]string{
		"serve", "--node", x.name, "--data-dir", filepath.Join(u.Dir, x.name), "--listen", x.addr, "--address-file", address,
	}, u.Flags...), x.flags...)...)
	u.Must(err)
	x.Process = p
	if x.addr, err = p.AwaitFile(ctx, address); err != nil {
		u.Fatalf("%s: %v: %s", x.name, err, strings.Join(u.Group.LastLines(x.name, 3), "\n"))
	}
	x.cluster = operatorv1connect.NewClusterServiceClient(http.DefaultClient, "http://"+x.addr)
}

// runLog starts the log server, at the same address each time.
func (u *union) runLog() {
	u.Helper()
	address := filepath.Join(u.Logs, "log-address")
	ctx, cancel := context.WithTimeout(u.Context(), site.Timeout(20*time.Second))
	defer cancel()
	p, err := u.Group.Start("log-server", "log", "serve", "--data-dir", u.folder, "--listen", u.logAt, "--address-file", address,
		"--plain="+strconv.FormatBool(u.plain))
	u.Must(err)
	u.log = p
	if u.logAt, err = p.AwaitFile(ctx, address); err != nil {
		u.Fatalf("log server: %v: %v", err, u.Group.LastLines("log-server", 3))
	}
}

// members are those that a process sees, and whether it is one itself.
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

// whole waits until every process sees all as members.
func (u *union) whole() {
	u.Helper()
	u.Poll("all are members", func() bool {
		for _, x := range u.nodes {
			if names, self := x.members(u.Context()); !self || len(names) != len(u.nodes) {
				return false
			}
		}
		return true
	})
}

// crew starts workers, spread over the processes, and waits for their admission.
func (u *union) crew(n int, args ...string) (all []*site.Worker) {
	u.Helper()
	for i := range n {
		all = append(all, u.Work(fmt.Sprintf("worker-%c", 'a'+i), u.nodes[i%len(u.nodes)].addr, args...))
	}
	u.Admitted(all...)
	return all
}

// end stops everything and reads what the log says of it all.
func (u *union) end() *site.History {
	u.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(u.Context()), site.Timeout(30*time.Second))
	defer cancel()
	for _, x := range u.nodes {
		if err := x.Stop(ctx); err != nil {
			u.Errorf("stop of %s: %v", x.name, err)
		}
	}
	if u.plain { // what its replay may find depends on what the log can do
		r := u.Shardy("audit", "replay", "--log", "esdb://"+u.logAt+"?tls=false", "--json")
		if r.Code != 0 {
			u.Errorf("audit replay: exit %d\n%s%s", r.Code, r.Out, r.ErrOut)
		}
		u.Log(r.Out)
	}
	if err := u.log.Stop(ctx); err != nil {
		u.Errorf("stop of the log server: %v", err)
	}
	kept := *u.Site
	kept.Dir = u.folder
	if !u.plain {
		kept.Sound()
	}
	return kept.History()
}

// way leads clients to a process that answers.
type way struct {
	nodes []*node
	web   *http.Transport
	at    atomic.Int64
	fails atomic.Int64 // calls that no process answered
}

func (w *way) RoundTrip(req *http.Request) (res *http.Response, err error) {
	var body []byte
	if req.Body != nil {
		if body, err = io.ReadAll(req.Body); err != nil {
			return nil, err
		}
		_ = req.Body.Close()
	}
	for try := range 4 * len(w.nodes) {
		x := w.nodes[int(w.at.Load())%len(w.nodes)]
		next := req.Clone(req.Context())
		next.URL.Host, next.Host, next.Body = x.addr, x.addr, io.NopCloser(bytes.NewReader(body))
		res, err = w.web.RoundTrip(next)
		if err == nil && res.StatusCode != http.StatusServiceUnavailable || req.Context().Err() != nil {
			return res, err
		}
		if res != nil {
			_ = res.Body.Close()
			res, err = nil, fmt.Errorf("%s: %s", x.name, res.Status)
		}
		w.at.Add(1)
		if (try+1)%len(w.nodes) == 0 {
			time.Sleep(100 * time.Millisecond)
		}
	}
	w.fails.Add(1)
	return nil, err
}
