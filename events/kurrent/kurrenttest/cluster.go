// Package kurrenttest simulates a cluster of EventStoreDB 24.10, with the answers and delays that
// were observed on real nodes: gossip, elections, redirects, leaders that have lost their peers,
// followers that lag, positions that are byte offsets, and the server's own events.
//
// The nodes share one log in memory, so the package does not test replication: an append is either
// on a majority or nowhere. All connections use TLS and a password. A cluster also works inside a
// testing/synctest bubble, unless Config.TCP is set:
//
//	c := kurrenttest.New(t, kurrenttest.Config{})
//	log, err := kurrent.Open(ctx, c.URI(), kurrent.Options{Network: c.NewClient()})
//	c.Freeze(c.Leader())
//
// Only tests may import this package.
//
// This package is not offered to other programs, and may change in any release.
package kurrenttest

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// These are the credentials of the only user, who is in the group $admins.
const (
	User     = "admin"
	Password = "changeit"
)

// Config configures a Cluster. The zero value is a running cluster of three nodes in memory.
type Config struct {
	// Nodes is the size of the cluster. Default: 3.
	Nodes int
	// TCP makes the nodes listen on loopback ports, so that other processes can reach them.
	// Otherwise only Client.Dial does.
	TCP bool
	// FirstStart is how long every call fails with Unauthenticated, as on a new cluster whose leader
	// has not yet written the users. A real one takes about 4 s.
	FirstStart time.Duration
	// Seed selects the durations of elections, and the calls that a follower fails with "Exception
	// was thrown by handler".
	Seed uint64
}

// Cluster is a simulated cluster. Its nodes are numbered from 0, and node 0 is the first leader. It
// is safe for concurrent use.
type Cluster struct {
	nodes   []*node
	store   *store
	backend *grpc.ClientConn // serves the leader's reads, and all writes and subscriptions
	direct  Listener         // of backend
	cert    tls.Certificate
	caFile  string
	usersAt time.Time // calls are Unauthenticated until then

	ctx  context.Context // cancelled at the end of the test
	work sync.WaitGroup

	mu         sync.Mutex    // guards the following fields, and the state of the nodes and clients
	changed    chan struct{} // closed and replaced by every change
	random     *rand.Rand
	lag        time.Duration
	latency    time.Duration
	indexDelay time.Duration
	election
}

// New starts a cluster, which stops at the end of the test.
func New(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	c := &Cluster{
		usersAt: time.Now().Add(cfg.FirstStart), changed: make(chan struct{}),
		random: rand.New(rand.NewPCG(cfg.Seed, 0)), latency: time.Millisecond, election: election{former: none},
	}
	var cancel context.CancelFunc
	c.ctx, cancel = context.WithCancel(context.Background())
	c.cert, c.caFile = newCertificate(t)
	c.store = newStore(t)
	t.Cleanup(func() {
		cancel()
		c.work.Wait()
	})
	c.backend, c.direct = c.serveLog(t, c.Log())
	for id := range cmp.Or(cfg.Nodes, 3) {
		n := &node{c: c, id: id, addr: fmt.Sprintf("node%d.%s", id, clusterAddress)}
		n.replica, _ = c.serveLog(t, view{c.store, n.replicated})
		c.nodes = append(c.nodes, n)
	}
	c.change(func() {
		for _, n := range c.nodes {
			if cfg.TCP {
				n.listen(t)
			}
			n.start()
		}
	})
	return c
}

// URI returns a connection string that lists all nodes. Further settings may be added with "&".
func (c *Cluster) URI() string {
	var addrs []string
	for _, n := range c.nodes {
		addrs = append(addrs, n.addr)
	}
	return c.uri("esdb", strings.Join(addrs, ","))
}

// NodeURI returns a connection string that names only one node.
func (c *Cluster) NodeURI(node int) string { return c.uri("esdb", c.nodes[node].addr) }

// DiscoverURI returns a connection string with one DNS name for all nodes. Only Client.Dial resolves
// that name.
func (c *Cluster) DiscoverURI() string { return c.uri("esdb+discover", clusterAddress) }

func (c *Cluster) uri(scheme, hosts string) string {
	return fmt.Sprintf("%s://%s:%s@%s?tls=true&tlsCAFile=%s", scheme, User, Password, hosts, url.QueryEscape(c.caFile))
}

// Nodes returns the size of the cluster.
func (c *Cluster) Nodes() int { return len(c.nodes) }

// Log returns the cluster's log, for reading and writing regardless of any fault. Its positions are
// those that clients see, but it also accepts a position inside a record.
// It implements events.Backward and events.Tombstoner. Closing it does nothing.
func (c *Cluster) Log() events.Log { return view{c.store, everything} }

// Scavenge removes the events that the $maxCount or $tb of their stream hides, the events and the metadata of
// hard-deleted streams, and metadata that was replaced. The last event of each stream stays, which may be its
// tombstone. The other events keep their positions.
func (c *Cluster) Scavenge() { c.store.scavenge(func(events.Position) bool { return true }) }

// ScavengePart is like Scavenge, but skips a random half of the log's chunks. A real node also skips some, and the nodes
// scavenge separately, so a reader may find any part of the deleted events.
func (c *Cluster) ScavengePart() {
	const chunkEvents = 8
	c.mu.Lock()
	chosen := c.random.Uint64()
	c.mu.Unlock()
	c.store.scavenge(func(index events.Position) bool { return chosen>>(index/chunkEvents%64)&1 == 1 })
}

// SetLag sets how long an event takes to become readable on a follower. The default is 0.
func (c *Cluster) SetLag(d time.Duration) { c.change(func() { c.lag = d }) }

// SetLatency sets the time between writing an append and acknowledging it. A fault within that time
// loses the acknowledgement. The default is 1 ms.
func (c *Cluster) SetLatency(d time.Duration) { c.change(func() { c.latency = d }) }

// SetIndexDelay sets how long an event that the leader has written takes to become readable there. The default is 0.
// Its append is acknowledged only then, but conflicts name its revision at once. A repetition of the append within
// that time is a conflict too, as on a real node whose writer no longer remembers the IDs of the events.
func (c *Cluster) SetIndexDelay(d time.Duration) { c.change(func() { c.indexDelay = d }) }

func (c *Cluster) currentIndexDelay() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.indexDelay
}

// change calls do with c.mu held, and wakes the goroutines in await.
func (c *Cluster) change(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
	close(c.changed)
	c.changed = make(chan struct{})
}

// changeAfter calls change after a delay, unless the test has ended.
func (c *Cluster) changeAfter(d time.Duration, do func()) {
	c.work.Go(func() {
		if ctxtime.Sleep(c.ctx, d) == nil {
			c.change(do)
		}
	})
}

// await waits until holds, which is called with c.mu held, returns true.
func (c *Cluster) await(ctx context.Context, holds func() bool) error {
	for {
		c.mu.Lock()
		ok, changed := holds(), c.changed
		c.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-c.ctx.Done():
			return net.ErrClosed
		}
	}
}
