package liveness

import (
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/hosttest"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/kurrent/kurrenttest"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var (
	seeds     = flag.Uint64("seeds", 0, "run this many seeds; 0 means 20, or 40 with SOAK_TESTS=1 and 2 with -short")
	firstSeed = flag.Uint64("first-seed", 1, "begin with this seed")
	onlySeed  = flag.Uint64("seed", 0, "run only this seed, and print the logs of all processes and the event log")
)

const (
	// faultTime is the period in which faults and workloads begin.
	faultTime = 12 * time.Second
	// recoveryTime is how long the system may take to become idle after the last fault. It covers
	// an attempt that times out, a worker's longest reconnect pause, the wait of a member that was
	// expelled several times, and the rest of a worker that has stalled, which lasts ten times as long
	// as it took to detect the stall.
	recoveryTime = 6 * time.Minute
)

// topology is the shape of a deployment.
type topology int

const (
	embedded          topology = iota // one process with the log in its data directory
	remote                            // one process with a log server
	fencedCluster                     // a cluster on a Shardy log server
	plainCluster                      // a cluster on EventStoreDB, which cannot refuse late writes
	eventStoreCluster                 // the same, with the product's client and three nodes that hold elections
	topologies
)

func (t topology) String() string {
	return [...]string{"embedded", "remote", "fenced-cluster", "plain-cluster", "eventstore-cluster"}[t]
}

func TestGoesIdleAfterFaults(t *testing.T) {
	first, n := *firstSeed, cmp.Or(*seeds, soaktest.Size[uint64](2, 10, 40))
	if *onlySeed > 0 {
		first, n = *onlySeed, 1
	}
	for seed := first; seed < first+n; seed++ {
		shape := topology(seed % uint64(topologies))
		t.Run(fmt.Sprint(seed, "-", shape), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { simulate(t, seed, shape) })
		})
	}
}

// simulation is a deployment with its workers and clients.
type simulation struct {
	t        *testing.T
	topology topology
	began    time.Time
	logger   *slog.Logger
	policy   *eventv1.Policy
	key      ed25519.PrivateKey

	nodes      []*node
	workers    []*worker
	network    *hosttest.Network
	log        atomic.Pointer[memlog.Log] // replaced when a crash truncates it
	eventStore *eventStore                // nil unless the topology is eventStoreCluster, which does not use log
	blobs      blobStore
	challenges challenges

	logCalls  atomic.Int64
	colluding atomic.Bool // set once correctVerdict has begun
	accepted  sync.Map    // the acknowledged submissions, keyed by actors.Address
	listMu    sync.Mutex  // guards the list of each process
}

func simulate(t *testing.T, seed uint64, shape topology) {
	random := rand.New(rand.NewPCG(seed, 0))
	s := newSimulation(t, shape, random)
	defer func() {
		if t.Failed() {
			t.Logf("repeat with: go test ./cmd/shardy/internal/liveness -seed %d -count 20 -failfast", seed)
		}
	}()
	for _, n := range s.nodes {
		s.start(n)
	}
	for _, w := range s.workers {
		s.startWorker(w)
	}
	defer s.shutDown()
	time.Sleep(between(random, 0, 3*time.Second))
	s.disturbAndLoad(random)
	s.note("the faults have ended")
	s.awaitIdle(recoveryTime)
	s.checkHistory()
	s.checkCorrections()
	s.checkQuarantines()
	s.checkElections()
}

func newSimulation(t *testing.T, shape topology, random *rand.Rand) *simulation {
	s := &simulation{t: t, topology: shape, began: time.Now(), logger: slog.New(slog.DiscardHandler), policy: policy.Default(), key: keyOf("server")}
	if *onlySeed > 0 {
		s.logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	s.policy.RingerPerMillion = 100_000
	s.log.Store(memlog.New())
	s.blobs.put(module)
	s.network = hosttest.NewNetwork(func(from, to string) hosttest.Condition {
		return max(s.nodeOf(from).toPeers.condition(), s.nodeOf(to).toPeers.condition())
	})
	nodes := 1
	if shape >= fencedCluster {
		nodes = 2 + random.IntN(2)
	}
	var urls []string
	for i := range nodes {
		n := &node{name: fmt.Sprintf("node-%c", 'a'+i), address: fmt.Sprintf("127.0.0.%d:80", 1+i)}
		s.nodes, urls = append(s.nodes, n), append(urls, "http://"+n.address)
	}
	if shape == eventStoreCluster {
		s.eventStore = &eventStore{Cluster: kurrenttest.New(t, kurrenttest.Config{Seed: random.Uint64()}), onlyElections: random.IntN(2) == 0}
		s.eventStore.SetIndexDelay(between(random, 0, 5*time.Millisecond))
		s.eventStore.openReader(t)
		pick(random, s.nodes).leaderDelay = between(random, 0, maxLeaderDelay)
	}
	for i := range 4 + random.IntN(2) {
		w := &worker{name: fmt.Sprint("worker-", i), runners: 1 + random.IntN(2), servers: slices.Clone(urls)}
		w.key = keyOf(w.name)
		random.Shuffle(nodes, func(i, j int) { w.servers[i], w.servers[j] = w.servers[j], w.servers[i] })
		w.servers = w.servers[:1+random.IntN(nodes)] // The worker learns the other addresses from its server.
		s.workers = append(s.workers, w)
	}
	return s
}

// disturbAndLoad starts workloads and faults at random times, and returns when all of them have
// ended. Half of the faults begin right after a workload, when the most work is in flight.
func (s *simulation) disturbAndLoad(random *rand.Rand) {
	var running sync.WaitGroup
	schedule := func(at time.Duration, action func(*simulation, *rand.Rand)) {
		own := rand.New(rand.NewPCG(random.Uint64(), 0))
		running.Go(func() {
			time.Sleep(at)
			action(s, own)
		})
	}
	var starts []time.Duration
	for range 2 + random.IntN(4) {
		at := between(random, 0, faultTime)
		schedule(at, pick(random, workloads))
		starts = append(starts, at)
	}
	for range 1 + random.IntN(7) {
		at := between(random, 0, faultTime)
		if random.IntN(2) == 0 {
			at = pick(random, starts) + between(random, 0, 10*time.Millisecond<<random.IntN(8))
		}
		schedule(at, pick(random, s.faults()))
	}
	if s.dropsHistory() {
		schedule(0, (*simulation).expireJobs)
	}
	running.Wait()
}

// shutDown stops everything. The synctest bubble then fails the test if a goroutine is left.
func (s *simulation) shutDown() {
	if *onlySeed > 0 {
		s.printLog()
	}
	for _, w := range s.workers {
		w.crash()
	}
	for _, n := range s.nodes {
		n.process.Load().crash()
	}
	time.Sleep(time.Minute) // timers of the closed processes run out
}

// storedLog returns the log without any faults.
func (s *simulation) storedLog() events.Log {
	if s.eventStore != nil {
		return s.eventStore.reader
	}
	return s.log.Load()
}

func (s *simulation) printLog() {
	for _, r := range s.records(events.Filter{}) {
		envelope, _ := events.DecodeEnvelope(r)
		fmt.Fprintf(s.t.Output(), "%s %s %s by %s\n", r.Time.Format("15:04:05.000"), r.Stream, r.Type, envelope.GetNode())
	}
}

func (s *simulation) note(format string, args ...any) {
	s.t.Helper()
	s.t.Logf("%v: %s", time.Since(s.began).Round(time.Millisecond), fmt.Sprintf(format, args...))
}

// nodeOf finds the node of a process by its address in the cluster's network.
func (s *simulation) nodeOf(process string) *node {
	return s.nodes[slices.IndexFunc(s.nodes, func(n *node) bool { return strings.HasPrefix(process, n.name+"/") })]
}

// nodeAt finds a node by the address that workers connect to.
func (s *simulation) nodeAt(address string) *node {
	return s.nodes[slices.IndexFunc(s.nodes, func(n *node) bool { return n.address == address })]
}

func keyOf(name string) ed25519.PrivateKey {
	seed := sha256.Sum256([]byte(name))
	return ed25519.NewKeyFromSeed(seed[:])
}

func between(random *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(random.Int64N(int64(high-low)))
}

func pick[T any](random *rand.Rand, list []T) T { return list[random.IntN(len(list))] }
