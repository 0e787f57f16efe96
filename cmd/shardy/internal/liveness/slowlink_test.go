package liveness

import (
	"math/rand/v2"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// slowConn receives at most rate bytes per second.
type slowConn struct {
	net.Conn
	rate int
}

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), 16<<10)])
	if n > 0 {
		time.Sleep(time.Duration(n) * time.Second / time.Duration(c.rate))
	}
	return n, err
}

// The download takes 160 s, and the time limits of a slot's five attempts add up to 150 s.
func TestLargeModuleCrossesASlowLink(t *testing.T) {
	soaktest.SkipShort(t)
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(1, 0))
		s := newSimulation(t, embedded, random)
		s.workers = s.workers[:2]
		s.start(s.nodes[0])
		for _, w := range s.workers {
			w.rate = 125_000
			s.startWorker(w)
		}
		defer s.shutDown()
		to, cmd := s.newJob(random)
		spec := cmd.GetSubmitJob().Spec
		spec.Module, spec.Input = s.blobs.put(make([]byte, 20_000_000)).Sha256, s.chunk(random, false)
		s.submit(random, to, cmd)
		s.awaitIdle(5 * time.Minute)
		s.checkHistory()
		for fact, want := range map[string]int{"TaskVerified": 1, "JobDeadLettered": 0, "AssignmentStripped": 0} {
			if got := len(s.records(events.Filter{Types: []string{fact}})); got != want {
				t.Errorf("the log has %s %d times, want %d", fact, got, want)
			}
		}
	})
}
