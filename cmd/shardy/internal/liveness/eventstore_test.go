package liveness

import (
	"context"
	"iter"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/hosttest"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/kurrent/kurrenttest"
)

// eventStore is the log of the topology eventStoreCluster. The processes reach it with the product's client.
type eventStore struct {
	*kurrenttest.Cluster
	// onlyElections restricts the faults to those of the log's nodes. No member may then be lost.
	onlyElections bool
	faulty        atomic.Bool // one node is faulty, so a further fault would leave no majority
	reader        events.Log  // shows the drops, and is not subject to faults
}

func (e *eventStore) openReader(t *testing.T) {
	log, err := kurrent.Open(t.Context(), "esdb://log:2113?tls=false", kurrent.Options{Network: e.Direct()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	e.reader = log
}

// maxLeaderDelay is how much later than the others a process may reach a new leader.
const maxLeaderDelay = 6 * time.Second

// connect opens the process's connection to the cluster. The node's valve toLog controls it, and it
// stops passing bytes when the process is killed.
func (p *process) connect(ctx context.Context) (events.Log, error) {
	store := p.sim.eventStore
	client := store.NewClient()
	client.DelayNewLeader(p.node.leaderDelay)
	impose := func(c hosttest.Condition) {
		for node := range store.Nodes() {
			if c == hosttest.Up {
				client.Unblock(node)
			} else {
				client.Block(node)
			}
		}
		if c == hosttest.Down {
			client.Reset()
		}
	}
	go func() {
		defer impose(hosttest.Down)
		for p.alive.Err() == nil {
			c, changed := p.node.toLog.watch()
			impose(c)
			select {
			case <-changed:
			case <-p.alive.Done():
			}
		}
	}()
	log, err := kurrent.Open(ctx, store.URI(), kurrent.Options{Network: client, Guard: storage.NewGuard(), Logger: p.logger})
	if err != nil {
		return nil, err
	}
	return countedLog{log.(*kurrent.Log), &p.sim.logCalls}, nil
}

// countedLog counts the same calls as logClient does.
type countedLog struct {
	*kurrent.Log
	calls *atomic.Int64
}

func (l countedLog) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	l.calls.Add(1)
	return l.Log.Append(ctx, stream, want, evs...)
}

func (l countedLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	if !strings.HasPrefix(stream, actors.ClusterType) {
		l.calls.Add(1)
	}
	return l.Log.Read(ctx, stream, span)
}

// disturbLogNode imposes a fault on one node of the log, which is usually the leader.
func (s *simulation) disturbLogNode(random *rand.Rand) {
	store := s.eventStore
	if store.faulty.Swap(true) {
		return
	}
	defer store.faulty.Store(false)
	node := store.Leader()
	if node < 0 || random.IntN(5) == 0 {
		node = random.IntN(store.Nodes())
	}
	type nodeFault struct {
		name   string
		impose func(node int)
	}
	f := pick(random, []nodeFault{{"killed", store.Kill}, {"frozen", store.Freeze}, {"disconnected", store.Disconnect}, {"isolated", store.Isolate}})
	d := between(random, 0, 20*time.Second)
	s.note("node %d of the log is %s for %v", node, f.name, d)
	f.impose(node)
	time.Sleep(d)
	store.Heal(node)
}

func (s *simulation) resignLeader(*rand.Rand) {
	s.note("the leader of the log resigns")
	s.eventStore.Resign()
}

// checkElections fails the test if elections alone have removed a member.
func (s *simulation) checkElections() {
	if s.eventStore == nil || !s.eventStore.onlyElections {
		return
	}
	for _, r := range s.records(events.Filter{Types: []string{"MemberLost", "MemberLeft"}}) {
		s.t.Errorf("%s at %v, although only the log's nodes had faults", r.Type, r.Time.Sub(s.began))
	}
}
