package transport

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/events/soaktest"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// newWatchedPair returns two processes, with an actor of a watching "shard-1" of b.
func newWatchedPair(t *testing.T) (a, b *process, shard *actor.PID, watcher *actor.PID, inbox <-chan delivery) {
	t.Helper()
	a, b = pair(t)
	shard, _ = b.listen(t, "shard-1")
	watcher, inbox = a.listen(t, "watcher")
	// A PID caches its actor system, so each system needs its own.
	a.system.Root.Send(watcher, actor.NewPID(b.ID(), "shard-1"))
	await(t, "the watch is registered in the other process", func() bool { return watchers(b, a) == 1 })
	return a, b, shard, watcher, inbox
}

// watchers returns the number of watches that other holds on actors of p.
func watchers(p, other *process) int {
	l := p.current(other.ID())
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.remoteWatches)
}

func expectTerminated(t *testing.T, inbox <-chan delivery, pid *actor.PID, why actor.TerminatedReason) {
	t.Helper()
	if m, _ := next[*actor.Terminated](t, inbox); !m.Who.Equal(pid) || m.Why != why {
		t.Errorf("got %v, want %v %v", m, pid, why)
	}
}

func TestWatchedActorStops(t *testing.T) {
	_, b, shard, _, inbox := newWatchedPair(t)
	b.system.Root.Stop(shard)
	expectTerminated(t, inbox, shard, actor.TerminatedReason_Stopped)
}

func TestWatchUnknownActor(t *testing.T) {
	a, b := pair(t)
	watcher, inbox := a.listen(t, "watcher")
	for _, name := range []string{"nobody", "guardian$1"} {
		a.system.Root.Send(watcher, actor.NewPID(b.ID(), name))
		expectTerminated(t, inbox, actor.NewPID(b.ID(), name), actor.TerminatedReason_NotFound)
	}
}

func TestWatchUnreachable(t *testing.T) {
	soaktest.SkipShort(t)
	a, b := pair(t)
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	watcher, inbox := a.listen(t, "watcher")
	for _, pid := range []*actor.PID{actor.NewPID(b.ID(), "shard-1"), actor.NewPID("no id", "shard-1")} {
		for range 2 { // The second watch dials again.
			a.system.Root.Send(watcher, pid)
			expectTerminated(t, inbox, pid, actor.TerminatedReason_AddressTerminated)
		}
	}
}

func TestUnwatch(t *testing.T) {
	a, b, shard, watcher, inbox := newWatchedPair(t)
	a.system.Root.Send(watcher, stopWatching{actor.NewPID(b.ID(), "shard-1")})
	await(t, "the watch is removed", func() bool { return watchers(b, a) == 0 })
	b.system.Root.Stop(shard)
	// This uses the same link, so an unwanted Terminated would arrive first.
	b.system.Root.Send(actor.NewPID(a.ID(), "watcher"), &clusterv1.Released{})
	next[*clusterv1.Released](t, inbox)
}

// TestLinkBreaks checks that a broken link notifies watchers, removes their watches from the
// watched side, and is re-established.
func TestLinkBreaks(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for _, side := range []string{"watcher", "watched"} {
		t.Run(side, func(t *testing.T) {
			a, b, shard, watcher, inbox := newWatchedPair(t)
			old := b.current(a.ID())
			breaks, other := b, a
			if side == "watcher" {
				breaks, other = a, b
			}
			if err := breaks.host.Network().ClosePeer(other.host.ID()); err != nil {
				t.Fatal(err)
			}
			expectTerminated(t, inbox, shard, actor.TerminatedReason_AddressTerminated)
			<-old.done
			if len(old.remoteWatches) > 0 {
				t.Error("the old link still has remote watches")
			}
			a.system.Root.Send(watcher, actor.NewPID(b.ID(), "shard-1"))
			await(t, "a new link", func() bool { return watchers(b, a) == 1 })
			b.system.Root.Stop(shard)
			expectTerminated(t, inbox, shard, actor.TerminatedReason_Stopped)
		})
	}
}

// TestLinksStabilise checks that two processes that send continuously return to a stable link,
// however often either side ends it.
func TestLinksStabilise(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	a, b := pair(t)
	b.know(t, a)
	stop := make(chan struct{})
	var senders sync.WaitGroup
	defer senders.Wait()
	defer close(stop)
	for _, way := range [][2]*process{{a, b}, {b, a}} {
		way[1].sink(t)
		senders.Go(func() {
			for tick := time.NewTicker(50 * time.Microsecond); ; {
				select {
				case <-stop:
					tick.Stop()
					return
				case <-tick.C:
					way[0].system.Root.Send(actor.NewPID(way[1].ID(), "sink"), &clusterv1.Released{})
				}
			}
		})
	}
	for i := range soaktest.Size(20, 20, 60) {
		way := [][2]*process{{a, b}, {b, a}}[i%2]
		await(t, "a link", func() bool { return way[0].current(way[1].ID()) != nil })
		if l := way[0].current(way[1].ID()); l != nil {
			l.end(errors.New("for a test"))
		}
	}
	last, since := a.current(b.ID()), time.Now()
	await(t, "a stable link", func() bool {
		if l := a.current(b.ID()); l != last || l == nil {
			last, since = l, time.Now()
		}
		return time.Since(since) > 300*time.Millisecond
	})
	before := [2]uint64{a.Stats().Received, b.Stats().Received}
	await(t, "messages both ways", func() bool { return a.Stats().Received > before[0] && b.Stats().Received > before[1] })
}

func (p *process) sink(t *testing.T) {
	t.Helper()
	if _, err := p.system.Root.SpawnNamed(actor.PropsFromFunc(func(actor.Context) {}), "sink"); err != nil {
		t.Fatal(err)
	}
}

const childPeer = "SHARDY_TEST_TRANSPORT_PEER"

// runChild runs the child process that TestKilled kills. The child prints its ID and address, and
// sends a message to the parent if it was given the parent's address.
func runChild() bool {
	peer, ok := os.LookupEnv(childPeer)
	if !ok {
		return false
	}
	system := quietSystem()
	c, err := Open(Config{System: system, Network: testNetworkKey, Listen: []string{loopback}})
	if err != nil {
		panic(err)
	}
	if _, err := system.Root.SpawnNamed(actor.PropsFromFunc(func(actor.Context) {}), "shard-1"); err != nil {
		panic(err)
	}
	if id, address, ok := strings.Cut(peer, " "); ok {
		if err := c.Know(id, []string{address}); err != nil {
			panic(err)
		}
		system.Root.Send(actor.NewPID(id, "inbox"), &clusterv1.Released{})
	}
	fmt.Println(c.ID(), c.Addresses()[0])
	_, _ = bufio.NewReader(os.Stdin).ReadByte() // Block until the parent exits.
	return true
}

// TestKilled checks that the death of a process is detected immediately, whichever side opened the
// stream.
func TestKilled(t *testing.T) {
	soaktest.SkipShort(t)
	for _, opens := range []string{"parent", "child"} {
		t.Run(opens, func(t *testing.T) {
			a := open(t, Config{})
			_, inbox := a.listen(t, "inbox")
			watcher, notifications := a.listen(t, "watcher")
			child := exec.Command(os.Args[0])
			peer := ""
			if opens == "child" {
				peer = a.ID() + " " + a.Addresses()[0]
			}
			child.Env = append(os.Environ(), childPeer+"="+peer)
			stdin, err := child.StdinPipe()
			if err != nil {
				t.Fatal(err)
			}
			defer stdin.Close()
			stdout, err := child.StdoutPipe()
			if err == nil {
				err = child.Start()
			}
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = child.Wait() }()
			defer func() { _ = child.Process.Kill() }()
			var id, address string
			if _, err := fmt.Fscan(stdout, &id, &address); err != nil {
				t.Fatal(err)
			}
			if opens == "child" {
				next[*clusterv1.Released](t, inbox)
			} else {
				if err := a.Know(id, []string{address}); err != nil {
					t.Fatal(err)
				}
				a.system.Root.Send(watcher, actor.NewPID(id, "shard-1"))
				// The reply to this watch proves that the previous one has arrived.
				a.system.Root.Send(watcher, actor.NewPID(id, "nobody"))
				expectTerminated(t, notifications, actor.NewPID(id, "nobody"), actor.TerminatedReason_NotFound)
			}
			l := a.current(id)
			began := time.Now()
			if err := child.Process.Kill(); err != nil {
				t.Fatal(err)
			}
			if opens == "parent" {
				expectTerminated(t, notifications, actor.NewPID(id, "shard-1"), actor.TerminatedReason_AddressTerminated)
			}
			<-l.ctx.Done()
			took := time.Since(began)
			t.Logf("noticed after %s", took)
			if took > 20*time.Second { // It usually takes a few milliseconds. A keepalive would take 30 s.
				t.Errorf("noticed after %s", took)
			}
		})
	}
}
