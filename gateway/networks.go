package gateway

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/time/rate"

	"github.com/shardy-network/orchestrator/actors/dispatch"
)

const (
	// measurementsPerSecond limits the orchestrator's CPU time for measuring networks to about a tenth of a core.
	measurementsPerSecond = 10
	// maxAbsentNetworks is the number of networks without a session whose measurements are kept, and absentNetworkTTL
	// the age up to which they are used.
	maxAbsentNetworks = 64 << 10
	absentNetworkTTL  = 24 * time.Hour
	// measurementPause is the first delay between the measurements of a network, and maxShortfalls how often it
	// quadruples.
	measurementPause = 15 * time.Second
	maxShortfalls    = 6
)

// networkTable schedules the measurements of throughput.go, and keeps their results in memory. Its networks are those
// of the dispatcher: an address prefix, or else an owner, or else a single worker.
type networkTable struct {
	gw     *Gateway
	budget *rate.Limiter

	mu      sync.Mutex // guards the following fields and all networks; may be acquired with a session's lock held
	present map[string]*network
	absent  *simplelru.LRU[string, *network]
}

type network struct {
	sessions   map[*session]struct{}
	claimed    uint64 // the total cores in the profiles of sessions
	best       dispatch.Throughput
	measuredAt time.Time
	tested     uint64      // the claimed cores that took part in the latest measurement
	shortfalls int         // measurements in a row after which another was needed
	timer      *time.Timer // set while a measurement is scheduled or running
}

// short reports whether at most half of the claimed cores are proven. More is not required, because cores that share a
// CPU slow each other down.
func (n *network) short() bool { return 2*uint64(n.best.Cores) <= n.claimed }

func (n *network) needsMeasurement() bool {
	grown := n.claimed > n.tested*5/4
	return n.claimed > 1 && (n.short() || grown)
}

func newNetworkTable(g *Gateway) *networkTable {
	absent, _ := simplelru.NewLRU[string, *network](maxAbsentNetworks, nil) // fails only for a size below 1
	return &networkTable{
		gw:      g,
		budget:  rate.NewLimiter(measurementsPerSecond, g.cfg.Benchmark.Parallel),
		present: map[string]*network{},
		absent:  absent,
	}
}

// join adds an admitted worker to its network, unless it has joined before, and returns the network's throughput.
func (t *networkTable) join(s *session) dispatch.Throughput {
	t.mu.Lock()
	defer t.mu.Unlock()
	name := s.networkName()
	n := t.present[name]
	if n == nil {
		n, _ = t.absent.Peek(name)
		t.absent.Remove(name)
		if n == nil || time.Since(n.measuredAt) > absentNetworkTTL {
			n = &network{sessions: map[*session]struct{}{}}
		}
		t.present[name] = n
	}
	if _, joined := n.sessions[s]; !joined {
		n.sessions[s] = struct{}{}
		n.claimed += s.claimedCores()
		t.scheduleLocked(n, 0)
	}
	return n.best
}

// leave removes a worker from its network. It must have joined.
func (t *networkTable) leave(s *session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	name := s.networkName()
	n := t.present[name]
	delete(n.sessions, s)
	n.claimed -= s.claimedCores()
	if len(n.sessions) > 0 {
		return
	}
	if n.timer != nil && n.timer.Stop() {
		n.timer = nil
	}
	delete(t.present, name)
	if !n.measuredAt.IsZero() {
		t.absent.Add(name, n)
	}
}

// scheduleLocked arranges a measurement if one is needed. The growing delay bounds the cost of an exaggerated claim.
func (t *networkTable) scheduleLocked(n *network, least time.Duration) {
	if n.timer == nil && n.needsMeasurement() {
		quadruplings := max(n.shortfalls-1, 0)
		due := n.measuredAt.Add(measurementPause << (2 * quadruplings))
		n.timer = time.AfterFunc(max(time.Until(due), least), func() { t.gw.trySpawn(func() { t.measure(n) }) })
	}
}

// measure measures a network if the dispatcher needs that and the budget allows it, and schedules the next attempt.
func (t *networkTable) measure(n *network) {
	sessions := t.begin(n)
	var result dispatch.Throughput
	if len(sessions) > 0 {
		result = t.gw.measureThroughput(sessions)
	}
	t.mu.Lock()
	if len(sessions) > 0 {
		n.record(result, totalCores(sessions))
	}
	n.timer = nil
	// Every network that still needs a measurement asks the budget again. The delay grows with their number, so that
	// there are at most about 1,000 such attempts per second.
	retry := time.Second + time.Duration(len(t.present))*time.Millisecond
	t.scheduleLocked(n, retry)
	t.mu.Unlock()
	for _, s := range sessions {
		if !s.work.hasEnded() {
			t.gw.spawn(func() { s.qualifier.readmit(nil) }) // This passes the result to the dispatcher.
		}
	}
}

func (g *Gateway) usesWeights() bool {
	o, ok := g.deps.Orchestrator.(weightUser)
	return ok && o.UsesWeights()
}

// begin returns the sessions to measure now, for which the caller becomes the benchmark goroutine.
func (t *networkTable) begin(n *network) []*session {
	if !t.gw.usesWeights() || t.gw.benchmarks.hasChallengeBacklog() || !t.budget.Allow() {
		return nil
	}
	t.mu.Lock()
	sessions := slices.Collect(maps.Keys(n.sessions))
	t.mu.Unlock()
	return slices.DeleteFunc(sessions, func(s *session) bool {
		begun := false
		s.work.updateStatus(func(w *workStatus) { begun = !w.draining && !w.unresponsive && w.beginBenchmark() })
		return !begun
	})
}

func (n *network) record(result dispatch.Throughput, tested uint64) {
	if result.Exceeds(n.best) {
		n.best = result
	}
	n.measuredAt = time.Now()
	n.tested = tested
	n.shortfalls = min(n.shortfalls+1, maxShortfalls+1)
	if !n.needsMeasurement() {
		n.shortfalls = 0
	}
}
