package federation

import (
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// delayLinks makes every byte between o and its peers take the given time in each direction. The
// peers know only the address of a relay. Call it before o starts.
func (o *operator) delayLinks(delay time.Duration) {
	parts := strings.Split(o.mesh, "/") // "", "ip4", host, "tcp", port
	relay, err := net.Listen("tcp", net.JoinHostPort(parts[2], parts[4]))
	o.Must(err)
	hidden := site.FreeAddress(o.fed)
	o.Flags[slices.Index(o.Flags, "--mesh-listen")+1] = multiaddr(hidden)
	o.Flags = append(o.Flags, "--mesh-announce", o.mesh)
	o.Cleanup(func() { _ = relay.Close() })
	go func() {
		for {
			in, err := relay.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", hidden)
			if err != nil {
				_ = in.Close()
				continue
			}
			go copyLater(out, in, delay)
			go copyLater(in, out, delay)
		}
	}()
}

// copyLater copies bytes with a delay, and closes both connections when either ends.
func copyLater(to, from net.Conn, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	queue := make(chan packet, 1024)
	var writer sync.WaitGroup
	writer.Go(func() {
		for p := range queue {
			time.Sleep(time.Until(p.due))
			if _, err := to.Write(p.data); err != nil {
				_ = from.Close()
			}
		}
	})
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			break
		}
		queue <- packet{data: slices.Clone(buffer[:n]), due: time.Now().Add(delay)}
	}
	close(queue)
	writer.Wait()
	_ = to.Close()
	_ = from.Close()
}

// TestDistantValidators runs four validators whose links take 200 ms each way, with the default heartbeat. They
// must pay all jobs and transfers once, also while the leader is dead and after it has returned.
func TestDistantValidators(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	const delay, blocks = 200 * time.Millisecond, 10
	f := newFederation(t, federationConfig{validators: 4, workers: 2, clients: 8})
	for _, o := range f.operators {
		o.delayLinks(delay)
		o.Flags = slices.Delete(o.Flags, slices.Index(o.Flags, "--mesh-heartbeat"), slices.Index(o.Flags, "--mesh-heartbeat")+2)
	}
	f.launch(f.operators...)
	f.awaitVoting(f.operators...)
	work := f.startWorkloads(t.Context(), site.Rand(t), 10, f.operators...)
	tr := f.startTraffic(100*time.Millisecond, f.operators...)
	f.awaitVerified(work)
	first := f.operators[0]
	first.awaitHeight(first.height() + 1)
	began := time.Now()
	first.awaitHeight(first.height() + blocks)
	each := time.Since(began) / blocks
	if each < 3*delay {
		t.Errorf("a block takes only %s, so the validators have bypassed the relays", each)
	}
	leader := f.leader(f.operators...)
	rest := f.others(leader)
	f.kill(leader)
	t.Logf("a block takes %s, and replacing the leader %s", each.Round(10*time.Millisecond), f.awaitNewLeader(leader, rest))
	f.launch(leader)
	leader.awaitOwnVote()
	tr.finish(f.operators...)
	f.checkPaidOnce(work)
	f.checkRunning(f.operators...)
}
