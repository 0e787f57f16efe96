package kurrent_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/kurrent/kurrenttest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// recovery is the longest time from an election until a Log works again.
const recovery = 500 * time.Millisecond

// leaderFaults are the ways in which a cluster loses its leader.
var leaderFaults = map[string]func(*kurrenttest.Cluster){
	"killed":       func(c *kurrenttest.Cluster) { c.Kill(c.Leader()) },
	"restarted":    func(c *kurrenttest.Cluster) { c.Restart(c.Leader()) },
	"resigns":      func(c *kurrenttest.Cluster) { c.Resign() },
	"frozen":       func(c *kurrenttest.Cluster) { c.Freeze(c.Leader()) },
	"disconnected": func(c *kurrenttest.Cluster) { c.Disconnect(c.Leader()) },
	"isolated":     func(c *kurrenttest.Cluster) { c.Isolate(c.Leader()) },
}

// clusterURIs are the ways to name a cluster.
var clusterURIs = map[string]func(*kurrenttest.Cluster) string{
	"all seeds":  (*kurrenttest.Cluster).URI,
	"DNS name":   (*kurrenttest.Cluster).DiscoverURI,
	"the leader": func(c *kurrenttest.Cluster) string { return c.NodeURI(0) },
	"a follower": func(c *kurrenttest.Cluster) string { return c.NodeURI(2) },
}

// openIn opens a Log with the default timeouts and a guard, as an orchestrator does.
func openIn(t *testing.T, k *kurrenttest.Client, uri string, o kurrent.Options) events.Log {
	t.Helper()
	if o.Network = k; o.Guard == nil {
		o.Guard = kurrent.NewGuard("job-")
	}
	o.CallTimeout, o.Patience = 10*time.Second, 2*time.Second
	return open(t, uri, o)
}

// loseLeader applies a fault and returns when a new leader has been elected.
func loseLeader(t *testing.T, c *kurrenttest.Cluster, fault func(*kurrenttest.Cluster)) {
	t.Helper()
	fault(c)
	if _, err := c.AwaitLeader(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// follower collects the IDs that one tail yields.
type follower struct {
	mu  sync.Mutex
	ids []events.ID
}

func startFollower(t *testing.T, l events.Log) *follower {
	f := new(follower)
	go func() {
		for tick, err := range l.Tail(t.Context(), 0, events.Filter{}) {
			if err != nil && t.Context().Err() == nil {
				t.Errorf("tail: %v", err)
			}
			if tick.Event != nil {
				f.mu.Lock()
				f.ids = append(f.ids, tick.Event.ID)
				f.mu.Unlock()
			}
		}
	}()
	return f
}

func (f *follower) seen() []events.ID {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.ids)
}

// load is a set of clients that each append to a stream and read the event back, until it is stopped.
type load struct {
	rounds []atomic.Int64 // completed by each client
	stop   atomic.Bool
	work   sync.WaitGroup
}

// startLoad starts clients whose calls have the given deadline.
func startLoad(t *testing.T, l events.Log, deadline time.Duration) *load {
	ld := &load{rounds: make([]atomic.Int64, 3)}
	retry := func(call func(context.Context) error) {
		for t.Context().Err() == nil {
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			err := call(ctx)
			cancel()
			if !errors.Is(err, events.ErrUnavailable) || errors.Is(err, kurrent.ErrReplaced) {
				if err != nil {
					t.Error(err)
				}
				return
			}
		}
	}
	for i := range ld.rounds {
		ld.work.Go(func() {
			stream, want := fmt.Sprint("job-", i), events.Absent
			for rev := uint64(0); !ld.stop.Load() && !t.Failed(); rev++ {
				d := eventstest.Draft("A")
				retry(func(ctx context.Context) error {
					_, err := l.Append(ctx, stream, want, d)
					return err
				})
				retry(func(ctx context.Context) error {
					if found, err := d.Bookmark(stream, rev).In(ctx, l.Read); found || err != nil {
						return err
					}
					return fmt.Errorf("a read of %s lacks the acknowledged revision %d", stream, rev)
				})
				want = events.At(rev)
				ld.rounds[i].Add(1)
			}
		})
	}
	return ld
}

func (ld *load) progress() (rounds []int64) {
	for i := range ld.rounds {
		rounds = append(rounds, ld.rounds[i].Load())
	}
	return rounds
}

// finish stops the load, and checks that the log and the tail have each event exactly once.
func (ld *load) finish(t *testing.T, c *kurrenttest.Cluster, f *follower) {
	t.Helper()
	ld.stop.Store(true)
	ld.work.Wait()
	time.Sleep(recovery)
	var ids []events.ID
	written := make([]int64, len(ld.rounds))
	for r, err := range c.Log().ReadAll(t.Context(), 0, events.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, r.ID)
		written[r.Stream[len("job-")]-'0']++
	}
	if !slices.Equal(written, ld.progress()) {
		t.Errorf("the streams have %v events, and %v were acknowledged", written, ld.progress())
	}
	if !slices.Equal(f.seen(), ids) {
		t.Errorf("the tail saw %d events that differ from the %d in the log", len(f.seen()), len(ids))
	}
}

// TestFailoverUnderLoad loses the leader twice, each time with appends that are written but not yet
// acknowledged.
func TestFailoverUnderLoad(t *testing.T) {
	soaktest.SkipShort(t)
	for name, fault := range leaderFaults {
		for way, uri := range clusterURIs {
			seed := uint64(len(name) + 16*len(way))
			t.Run(name+"/"+way, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := kurrenttest.New(t, kurrenttest.Config{Seed: seed})
					c.SetLatency(70 * time.Millisecond)
					c.SetLag(time.Second)
					l := openIn(t, c.NewClient(), uri(c), kurrent.Options{})
					f, ld := startFollower(t, l), startLoad(t, l, []time.Duration{time.Second, time.Minute}[seed%2])
					for range 2 {
						time.Sleep(1500 * time.Millisecond)
						old := c.Leader()
						loseLeader(t, c, fault)
						rounds, seen := ld.progress(), len(f.seen())
						time.Sleep(recovery)
						for i, now := range ld.progress() {
							if now < rounds[i]+2 { // The second round began after the election.
								t.Errorf("client %d made %d rounds within %v of the election", i, now-rounds[i], recovery)
							}
						}
						if len(f.seen()) == seen {
							t.Errorf("the tail was silent for %v after the election", recovery)
						}
						c.Heal(old)
					}
					time.Sleep(1500 * time.Millisecond)
					ld.finish(t, c, f)
				})
			})
		}
	}
}

// TestIdleLogFollowsTheLeader checks that a subscription moves although no call fails.
func TestIdleLogFollowsTheLeader(t *testing.T) {
	for name, fault := range leaderFaults {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := kurrenttest.New(t, kurrenttest.Config{})
				l := openIn(t, c.NewClient(), c.NodeURI(0), kurrent.Options{Watch: 10 * time.Minute})
				f := startFollower(t, l)
				time.Sleep(1100 * time.Millisecond)
				loseLeader(t, c, fault)
				mustAppend(t, c.Log(), "job-1", events.Absent, eventstest.Draft("A"))
				if time.Sleep(recovery); len(f.seen()) != 1 {
					t.Errorf("the tail has %d events %v after the election, want 1", len(f.seen()), recovery)
				}
			})
		})
	}
}

// TestFailedGossipCallDoesNotDelayFailover holds so many elections that, after some of them, the
// only follower fails the gossip call in which it would have named the new leader.
func TestFailedGossipCallDoesNotDelayFailover(t *testing.T) {
	soaktest.SkipShort(t)
	const gossipInterval = 250 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		c := kurrenttest.New(t, kurrenttest.Config{})
		l := openIn(t, c.NewClient(), c.URI(), kurrent.Options{}).(*kurrent.Log)
		for election := range 60 {
			old := c.Leader()
			loseLeader(t, c, leaderFaults["killed"])
			elected := time.Now()
			if time.Sleep(gossipInterval); l.LeaderChangedAt().Before(elected) {
				t.Errorf("election %d was not noticed within %v", election, gossipInterval)
			}
			c.Heal(old)
			time.Sleep(2 * time.Second) // The node rejoins.
		}
	})
}

// TestCallsLeaveAFrozenLeader fills the connection's buffers, so that not even a goodbye gets through.
func TestCallsLeaveAFrozenLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := kurrenttest.New(t, kurrenttest.Config{})
		l := openIn(t, c.NewClient(), c.URI(), kurrent.Options{})
		big := eventstest.Draft("A")
		big.Data = make([]byte, 900<<10)
		mustAppend(t, l, "job-0", events.Absent, big)
		c.Freeze(0)
		began := time.Now()
		var calls sync.WaitGroup
		for want, wantErr := range map[events.Expect]error{events.Absent: nil, events.Any: events.ErrUnavailable} {
			calls.Go(func() {
				_, err := l.Append(t.Context(), "job-"+want.String(), want, big)
				if took := time.Since(began); !errors.Is(err, wantErr) || took > 5*time.Second+recovery {
					t.Errorf("append that expects %v: %v after %v, want %v", want, err, took, wantErr)
				}
			})
		}
		calls.Wait()
	})
}

func TestSlowLeaderIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := kurrenttest.New(t, kurrenttest.Config{})
		k := c.NewClient()
		l := openIn(t, k, c.URI(), kurrent.Options{})
		c.SetLatency(4 * time.Second)
		for range 3 {
			k.Block(0) // The leader's gossip is late too.
			time.AfterFunc(3*time.Second, func() { k.Unblock(0) })
			// This append is not repeatable, so it fails if the Log drops the connection.
			if _, err := l.Append(t.Context(), "job-1", events.Any, eventstest.Draft("A")); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestOpenIgnoresSilentAndIsolatedNodes(t *testing.T) {
	for _, name := range []string{"frozen", "isolated", "killed"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := kurrenttest.New(t, kurrenttest.Config{})
				loseLeader(t, c, leaderFaults[name])
				began := time.Now()
				mustAppend(t, openIn(t, c.NewClient(), c.URI(), kurrent.Options{}), "job-1", events.Absent, eventstest.Draft("A"))
				if took := time.Since(began); took > recovery {
					t.Errorf("the first append took %v", took)
				}
			})
		})
	}
}

func TestClientsReachTheNewLeaderAtTheirOwnTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := kurrenttest.New(t, kurrenttest.Config{})
		var clients sync.WaitGroup
		var start []func()
		for _, delay := range []time.Duration{0, 2 * time.Second, 7 * time.Second} {
			k := c.NewClient()
			l := openIn(t, k, c.URI(), kurrent.Options{})
			k.DelayNewLeader(delay)
			start = append(start, func() {
				began := time.Now()
				k.Reset()
				mustAppend(t, l, fmt.Sprint("job-", delay), events.Absent, eventstest.Draft("A"))
				if late := time.Since(began) - delay; late < 0 || late > recovery {
					t.Errorf("a client with a delay of %v was %v late", delay, late)
				}
			})
		}
		loseLeader(t, c, leaderFaults["disconnected"])
		for _, run := range start {
			clients.Go(run)
		}
		clients.Wait()
	})
}

func TestLogSurvivesTheLossOfAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := kurrenttest.New(t, kurrenttest.Config{})
		c.SetLatency(70 * time.Millisecond)
		l := openIn(t, c.NewClient(), c.DiscoverURI(), kurrent.Options{})
		f, ld := startFollower(t, l), startLoad(t, l, time.Second)
		time.Sleep(time.Second)
		for node := range c.Nodes() {
			c.Kill(node)
		}
		time.Sleep(4 * time.Second)
		loseLeader(t, c, func(c *kurrenttest.Cluster) {
			c.Restart(1)
			c.Restart(2)
		})
		rounds := ld.progress()
		if time.Sleep(recovery); slices.Equal(rounds, ld.progress()) {
			t.Errorf("no progress within %v of the election", recovery)
		}
		ld.finish(t, c, f)
	})
}

// TestDeadlinesHoldWhileReconnecting breaks the connections just before several appends, and lets no
// new connection through.
func TestDeadlinesHoldWhileReconnecting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := kurrenttest.New(t, kurrenttest.Config{})
		k := c.NewClient()
		l := openIn(t, k, c.URI(), kurrent.Options{})
		for round := range 10 {
			mustAppend(t, l, fmt.Sprint("job-", round), events.Absent, eventstest.Draft("A"))
			k.Block(0)
			k.Reset()
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			began := time.Now()
			var calls sync.WaitGroup
			for range 4 {
				calls.Go(func() {
					_, err := l.Append(ctx, "job-x", events.Absent, eventstest.Draft("A"))
					if took := time.Since(began); !errors.Is(err, events.ErrUnavailable) || took > 100*time.Millisecond {
						t.Errorf("append: %v after %v", err, took)
					}
				})
			}
			calls.Wait()
			cancel()
			k.Unblock(0)
		}
	})
}

func TestOnlyAnElectionCountsAsAChangeOfLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := kurrenttest.New(t, kurrenttest.Config{})
		k := c.NewClient()
		l := openIn(t, k, c.NodeURI(2), kurrent.Options{}).(*kurrent.Log)
		k.Block(c.Leader())
		k.Reset()
		for range 10 {
			if _, err := l.Head(t.Context()); !errors.Is(err, events.ErrUnavailable) {
				t.Fatalf("without a route to the leader: %v", err)
			}
		}
		if at := l.LeaderChangedAt(); !at.IsZero() {
			t.Errorf("redirects counted as an election at %v", at)
		}
		loseLeader(t, c, func(c *kurrenttest.Cluster) { c.Kill(c.Leader()) })
		time.Sleep(time.Second)
		if l.LeaderChangedAt().IsZero() {
			t.Error("the election was not noticed")
		}
	})
}
