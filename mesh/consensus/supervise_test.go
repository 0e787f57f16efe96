package consensus

import (
	"context"
	"sync/atomic"
	"testing"
)

// brieflyAhead reports at every other request that the peers have the first block.
type brieflyAhead struct {
	Puller
	requests atomic.Uint64
}

func (p *brieflyAhead) Target(context.Context) (uint64, error) {
	return 1 - p.requests.Add(1)%2, nil
}

// TestOneCheckDoesNotProveLag checks that a new instance is not replaced because a peer was faster once.
func TestOneCheckDoesNotProveLag(t *testing.T) {
	t.Parallel()
	peers := new(brieflyAhead)
	net := newNetwork(t, 1, func(c *Config) {
		peers.Puller = c.Puller
		c.Puller = peers
	})
	n := net.startAll()[0]
	net.await("several checks", func() bool { return peers.requests.Load() > 4 })
	if s := n.engine.Status(); s.Restarts != 0 {
		t.Errorf("status %+v", s)
	}
}
