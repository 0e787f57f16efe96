// Package membership maintains one process's entry in the member list of a log that other processes
// can reach too.
//
// It gives three guarantees. A process without a cluster becomes a member only if no other member
// responds. A process in a cluster can always report the current members. A process that the others
// have declared dead learns of that.
//
// It cannot stop a paused process, whose appends in flight may still be written. The log's fence,
// or the expected revisions, keep the history consistent in that case.
//
// The decisions are made by the pure package actors/cluster. This package reads the list, passes
// this process's observations of the others to Decide, and appends the resulting fact at the
// revision that the decision was based on. A member that suspects another one writes a doubt to the
// list, and the other must confirm through the log that it is alive.
package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// The reasons why a process cannot become or remain a member.
var (
	// ErrOccupied means that another process is using the log, and that one of the two is not part
	// of a cluster.
	ErrOccupied = errors.New("another orchestrator is using this event log")
	// ErrName means that a live member of the cluster has the same node name.
	ErrName = errors.New("another process of the cluster has this name")
	// ErrClock means that this machine's clock differs too much from the log's. The process's facts
	// would carry wrong times.
	ErrClock = errors.New("this machine's clock is wrong")
	// ErrLost means that a process without a cluster was suspected to be dead, did not answer
	// through the log in time, and has been replaced.
	ErrLost = errors.New("another orchestrator declared this one dead and took over its work")
)

const (
	pollInterval = 250 * time.Millisecond // between reads of the membership stream
	// minPause is how late a poll must be to indicate a pause of this process. It is also the
	// shortest outage of the log that restarts the timeouts for other members.
	minPause   = time.Second
	logTimeout = time.Second     // the timeout for all calls to the log in one poll
	maxSkew    = 2 * time.Second // the largest allowed difference between the local clock and the log's
)

// Config configures a Membership. Log, Node and Logger are required.
type Config struct {
	Log    events.Log
	Node   string
	Logger *slog.Logger
	// Cluster is set for a process that shares the log with others. If it is nil, the process needs
	// the log for itself.
	Cluster *Cluster
}

// Cluster connects a Membership to the other processes. Its functions MUST NOT block.
type Cluster struct {
	// Seat holds the addresses and properties that this process publishes when it joins. Its Who
	// field is ignored.
	Seat *eventv1.MemberJoined
	// Say sends a heartbeat to the process with the given address, which can be dialled at
	// multiaddrs.
	Say func(address string, multiaddrs []string, b *clusterv1.Beat)
	// Workers returns the number of workers that are connected to this process.
	Workers func() uint32
	// Changed is called with the member list whenever it has changed, one call at a time.
	Changed func(s cluster.State, me cluster.Run)
}

// A Membership is one process's entry in the member list, and its view of the other members.
type Membership struct {
	cfg Config

	stop  context.CancelFunc
	done  chan struct{} // closed when polling has stopped
	ended chan struct{} // closed when the process can no longer be a member
	wake  chan struct{} // triggers a poll at once, after a connection has broken

	mu            sync.Mutex
	cause         error // the reason why ended is closed
	me            cluster.Run
	state         cluster.State
	nextRev       uint64 // the revision of the next fact to read
	peers         map[string]*peer
	reportedAt    time.Time // when this process's latest MemberDoubted or MemberConfirmed was read back from the log
	outsideSince  time.Time // when this process started or last ceased to be a member
	rejoinDelay   time.Duration
	joinedAt      time.Time     // when it last became a member
	leaving       bool          // Leave was called, so it will not rejoin
	polledAt      time.Time     // the start of the latest poll
	resumedAt     time.Time     // the end of this process's latest pause
	paused        bool          // there was a pause, and the membership stream has not been read since
	outageStart   time.Time     // the start of the current outage of the log; zero if there is none
	failedProbeAt time.Time     // the start of the latest poll that found the log unavailable
	outageEnd     time.Time     // the end of the latest outage
	lastOutage    time.Time     // the start of the outage that ended at outageEnd; zero if there was none
	appendedAt    time.Time     // the start of the latest append
	skew          time.Duration // how far the local clock was ahead of the log's at the join; zero if within maxSkew
}

// New returns a Membership that has not joined yet. It accepts heartbeats already.
func New(cfg Config) *Membership {
	now := time.Now()
	return &Membership{
		cfg: cfg, me: newRun(cfg.Node), done: make(chan struct{}), ended: make(chan struct{}), wake: make(chan struct{}, 1),
		peers: map[string]*peer{}, reportedAt: now, outsideSince: now, polledAt: now, resumedAt: now, outageEnd: now,
	}
}

// Join waits until the process is a member, and starts background work that runs until Close. It
// tests existing members by appending MemberDoubted, and declares them dead unless they answer
// through the log within a second. Without a cluster, Join returns ErrOccupied if a member answers.
// In a cluster, it returns ErrName if a member with the same name answers.
func (m *Membership) Join(ctx context.Context) error {
	work, stop := context.WithCancel(context.WithoutCancel(ctx))
	m.stop = stop
	beating := make(chan struct{})
	go func() {
		defer close(beating)
		m.sendHeartbeats(work)
	}()
	loggedAt := time.Time{}
	for {
		err := m.poll(ctx)
		if err == nil && m.Has() {
			if err = m.joinError(); err == nil {
				break
			}
			m.Leave()
		}
		if err == nil {
			if others := m.memberNames(); len(others) > 0 && time.Since(loggedAt) > 10*time.Second {
				loggedAt = time.Now()
				m.cfg.Logger.Info("checking whether the members that use this event log are alive", "nodes", others)
			}
			err = m.awaitNextPoll(ctx)
		}
		if err != nil {
			stop()
			<-beating
			return err
		}
	}
	go func() {
		defer close(m.done)
		m.maintain(work)
		<-beating
	}()
	return nil
}

func newRun(node string) cluster.Run { return cluster.Run{Node: node, Number: max(rand.Uint64(), 1)} }

// awaitNextPoll sleeps for pollInterval. It returns earlier when a member's heartbeat, or its
// answer to MemberDoubted, becomes overdue, or when a connection breaks.
func (m *Membership) awaitNextPoll(ctx context.Context) error {
	wait := pollInterval
	m.mu.Lock()
	for _, x := range m.state.Members {
		p := m.peer(x.Node)
		if left := cluster.Silence - time.Since(p.heartbeatAt); left > 0 {
			wait = min(wait, left+time.Millisecond)
		}
		if x.Doubted {
			wait = min(wait, max(cluster.Answer-time.Since(p.factReadAt)+time.Millisecond, time.Millisecond))
		}
	}
	m.mu.Unlock()
	select {
	case <-time.After(wait):
		return nil
	case <-m.wake:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Has reports whether the process is a member.
func (m *Membership) Has() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Has(m.me)
}

// Read reads and returns the member list. It is for use before Join.
func (m *Membership) Read(ctx context.Context) (cluster.State, error) {
	err := m.catchUp(ctx)
	s, _ := m.List()
	return s, err
}

// List returns the member list and the identity of this process.
func (m *Membership) List() (cluster.State, cluster.Run) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state, m.me
}

func (m *Membership) memberNames() (nodes []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range m.state.Members {
		nodes = append(nodes, x.Node)
	}
	return nodes
}

// Ended returns a channel that is closed when the process can no longer be a member. The process
// MUST NOT make any decision after that. In a cluster it happens only with ErrName or ErrClock; a
// process that was declared dead rejoins.
func (m *Membership) Ended() <-chan struct{} { return m.ended }

// Cause returns the reason why the Ended channel was closed, or nil if it is open.
func (m *Membership) Cause() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cause
}

func (m *Membership) end(cause error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cause == nil {
		m.cause = cause
		close(m.ended)
	}
}

// Leave removes the process from the member list permanently. Cluster.Changed is still called
// afterwards.
func (m *Membership) Leave() {
	m.mu.Lock()
	m.leaving = true
	m.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), logTimeout)
	defer cancel()
	for {
		err := m.catchUp(ctx)
		if err == nil && !m.Has() {
			return
		}
		if err == nil {
			_, me := m.List()
			err = m.decide(ctx, &eventv1.Command{
				Kind: &eventv1.Command_LeaveCluster{LeaveCluster: &eventv1.LeaveCluster{Me: me.Wire()}},
			})
		}
		// The next iteration reads the new fact, which is either this process's MemberLeft or
		// another process's concurrent write.
		if err == nil || errors.Is(err, events.ErrConflict) {
			continue
		}
		m.cfg.Logger.Warn("cannot leave the member list; the next start will first check that this process is gone",
			"error", err)
		return
	}
}

// Close leaves the member list, so that the next process can join without first having to establish
// that this one is dead. The log must still be open.
func (m *Membership) Close() error {
	m.Leave()
	m.stop()
	<-m.done
	return nil
}

// maintain polls the membership stream until ctx is done or the membership has ended.
func (m *Membership) maintain(ctx context.Context) {
	for m.awaitNextPoll(ctx) == nil {
		err := m.poll(ctx)
		if errors.Is(err, ErrName) || errors.Is(err, ErrClock) {
			m.end(err)
			return
		}
		if err != nil && ctx.Err() == nil {
			m.cfg.Logger.Error("cannot update the member list", "error", err)
		}
		if m.cfg.Cluster == nil && !m.Has() {
			m.end(ErrLost)
			return
		}
	}
}

// poll reads the new facts of the membership stream and appends at most one fact in response. An
// unavailable log is recorded as an outage, and is not an error.
func (m *Membership) poll(ctx context.Context) error {
	now := time.Now()
	m.mu.Lock()
	m.paused = m.paused || now.Sub(m.polledAt) > pollInterval+minPause
	m.polledAt = now
	wasMember := m.state.Has(m.me)
	m.mu.Unlock()
	call, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	err := m.catchUp(call)
	if err == nil {
		m.markCaughtUp()
		if wasMember && !m.Has() { // This process has just been removed from the member list.
			return nil
		}
		if err := m.joinError(); err != nil {
			return err
		}
		if cmd := m.watchCommand(); cmd != nil {
			err = m.decide(call, cmd)
		}
		if err == nil {
			// A suspected member's time to answer starts when MemberDoubted is read back, so read
			// it at once.
			err = m.catchUp(call)
		}
	}
	// After a conflict, the next poll reads the other process's fact.
	if err == nil || errors.Is(err, events.ErrConflict) {
		return nil
	}
	if errors.Is(err, events.ErrUnavailable) || call.Err() != nil && ctx.Err() == nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.failedProbeAt = now
		if m.outageStart.IsZero() {
			m.outageStart = now
		}
		return nil
	}
	return err
}

// joinError returns the reason why this process must not be a member, or nil. The reasons are a
// wrong clock, and a member that has proved to be alive and either has the same name or cannot
// share the log with this process.
func (m *Membership) joinError() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.skew != 0 {
		return fmt.Errorf("%w: it is %v ahead of the event log's clock; synchronise the clocks",
			ErrClock, m.skew.Round(time.Millisecond))
	}
	shares := m.cfg.Cluster != nil
	if shares && m.state.NameTaken(m.me) {
		return fmt.Errorf("%w: %q", ErrName, m.me.Node)
	}
	for _, other := range m.state.Members {
		if other.Doubter != m.me || other.Doubted || shares && other.Seat.GetPeerId() != "" {
			continue
		}
		if shares {
			return fmt.Errorf("%w: node %q is running without a cluster; restart it as a member of the cluster",
				ErrOccupied, other.Node)
		}
		return fmt.Errorf("%w: node %q is running; stop it, or give this orchestrator a log of its own",
			ErrOccupied, other.Node)
	}
	return nil
}

// markCaughtUp records that the membership stream was read to its end, which ends a pause or an
// outage.
func (m *Membership) markCaughtUp() {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if m.paused {
		m.paused = false
		m.resumedAt = now
	}
	if !m.outageStart.IsZero() {
		if now.Sub(m.outageStart) >= minPause {
			m.lastOutage = m.outageStart
			m.outageEnd = now
		}
		m.outageStart = time.Time{}
	}
}

// catchUp reads and applies the new facts of the membership stream.
func (m *Membership) catchUp(ctx context.Context) error {
	m.mu.Lock()
	from := m.nextRev
	m.mu.Unlock()
	changed := false
	err := logread.Optional(m.cfg.Log, cluster.Address.Stream()).CatchUp(ctx, from, func(e logread.Entry) error {
		changed = true
		return m.apply(e.Fact, e.Record)
	})
	if err != nil {
		return err
	}
	m.mu.Lock()
	changed = changed && m.skew == 0
	m.mu.Unlock()
	if changed && m.cfg.Cluster != nil {
		m.cfg.Cluster.Changed(m.List())
	}
	return nil
}

// decide decides a command and appends its facts at the revision that the decision was based on.
func (m *Membership) decide(ctx context.Context, cmd *eventv1.Command) error {
	m.mu.Lock()
	state, next := m.state, m.nextRev
	m.appendedAt = time.Now()
	m.mu.Unlock()
	cmd.AtUs = time.Now().UnixMicro()
	d, err := cluster.Decide(state, cmd)
	if err != nil || len(d.Facts) == 0 {
		return err
	}
	var seed [16]byte
	for i := range seed {
		seed[i] = byte(rand.Uint32())
	}
	drafts, err := events.Encode(events.Origin{
		ID:      events.NewCommandID(seed[:]),
		Command: cmd,
		Node:    m.cfg.Node,
		Rules:   state.Rules(),
	}, d.Facts)
	if err != nil {
		return err
	}
	want := events.Absent
	if next > 0 {
		want = events.At(next - 1)
	}
	_, err = m.cfg.Log.Append(ctx, cluster.Address.Stream(), want, drafts...)
	return err
}
