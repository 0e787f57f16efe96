// Package membership keeps one process in the list of members of a log that others may reach too.
//
// It promises that a process without a cluster becomes a member only when no other one answers for the log, that a process
// in a cluster tells whoever asks which processes are members now, and that one which others took for dead hears of it. It
// does not stop a frozen process: what such a one had on its way to the log may still be written, and the log's conditions,
// or expected revisions, join it to one history.
//
// The decisions are those of actors/cluster. This is their shell: it reads the list, tells what this process senses of the
// others, and appends the answer at the revision that the decision saw.
package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/events"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// The refusals of a log.
var (
	// ErrOccupied refuses to share a log with a process that answers.
	ErrOccupied = errors.New("another orchestrator works on this log")
	// ErrName refuses a name that another process of the cluster has.
	ErrName = errors.New("another process of the cluster has this name")
	// ErrClock keeps a process out whose clock is far from the log's: its facts would carry wrong times.
	ErrClock = errors.New("the clock of this machine is wrong")
	// ErrLost ends a process that did not answer in time.
	ErrLost = errors.New("another orchestrator took this one for dead and its work over")
)

const (
	pollInterval = 250 * time.Millisecond // between two looks at the list
	minPause     = time.Second            // by which a look may be late; more is a pause of this process
	logTimeout   = time.Second            // of a call to the log
	maxSkew      = 2 * time.Second        // between our clock and the log's
)

// Config of a membership. Log, Node and Logger are required.
type Config struct {
	Log    events.Log
	Node   string
	Logger *slog.Logger
	// Cluster is for processes that share the log. Nil: this one wants it alone.
	Cluster *Cluster
}

// Cluster is how a process speaks with the others. Its functions MUST NOT block.
type Cluster struct {
	// Seat says where others reach this process. Who is filled in.
	Seat *eventv1.MemberJoined
	// Say sends a beat to the process of this address, which is reached at these multiaddrs.
	Say func(address string, multiaddrs []string, b *clusterv1.Beat)
	// Workers counts those that are connected here.
	Workers func() uint32
	// Changed is told the list whenever it has changed, one call at a time.
	Changed func(s cluster.State, me cluster.Run)
}

// Membership is one process's place in the list.
type Membership struct {
	cfg Config

	stop  context.CancelFunc
	done  chan struct{} // closed when nobody looks at the list any more
	ended chan struct{} // closed when the process cannot be a member any more
	wake  chan struct{} // somebody's connection broke: look now

	mu            sync.Mutex
	cause         error // why ended is closed
	me            cluster.Run
	state         cluster.State
	nextRev       uint64 // revision of the next fact
	peers         map[string]*peer
	reportedAt    time.Time // when our own newest doubt or answer was read
	outsideSince  time.Time // since when we are no member
	rejoinDelay   time.Duration
	joinedAt      time.Time     // when we last became one
	leaving       bool          // for good
	polledAt      time.Time     // the last look
	resumedAt     time.Time     // the end of our last pause
	paused        bool          // there was a pause, and the list has not been read since
	outageStart   time.Time     // since when the log does not answer; zero: it does
	failedProbeAt time.Time     // when the last probe of the log that failed began
	outageEnd     time.Time     // the end of its last absence
	appendedAt    time.Time     // when the last append began
	skew          time.Duration // by which our clock was ahead of the log's when we joined, if that is too much
}

// New returns a process that is no member yet, but hears others.
func New(cfg Config) *Membership {
	now := time.Now()
	return &Membership{
		cfg: cfg, me: newRun(cfg.Node), done: make(chan struct{}), ended: make(chan struct{}), wake: make(chan struct{}, 1),
		peers: map[string]*peer{}, reportedAt: now, outsideSince: now, polledAt: now, resumedAt: now, outageEnd: now,
	}
}

// Join waits until the process is a member; Close ends what it begins. Members that do not answer within a second are
// lost. Without a cluster, one that answers is ErrOccupied; with one, it is ErrName if it has the same name.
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
				m.cfg.Logger.Info("asking the processes that work on this log", "nodes", others)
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

// pause returns when it is time for the next look: at once when somebody's time to speak or to answer is over.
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

// Read reads the list before Join.
func (m *Membership) Read(ctx context.Context) (cluster.State, error) {
	err := m.catchUp(ctx)
	s, _ := m.List()
	return s, err
}

// List is who is a member, and which of them this process is.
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

// Ended is closed when the process can be no member any more: it MUST NOT decide anything then. In a cluster that is only
// when another one has its name; who is taken for dead there joins again.
func (m *Membership) Ended() <-chan struct{} { return m.ended }

// Cause says why, once Ended is closed.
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

// Leave takes the process out of the list for good. It goes on telling of changes.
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
			err = m.decide(ctx, &eventv1.Command{Kind: &eventv1.Command_LeaveCluster{LeaveCluster: &eventv1.LeaveCluster{Me: me.Wire()}}})
		}
		if err == nil || errors.Is(err, events.ErrConflict) { // read it back, or: somebody asks whether we are there
			continue
		}
		m.cfg.Logger.Warn("could not leave the list of members; the next start will ask first", "error", err)
		return
	}
}

// Close leaves the list, so that the next process need not ask. The log must still be open.
func (m *Membership) Close() error {
	m.Leave()
	m.stop()
	<-m.done
	return nil
}

// keep answers doubts until the membership is closed, or cannot be kept.
func (m *Membership) maintain(ctx context.Context) {
	for m.awaitNextPoll(ctx) == nil {
		err := m.poll(ctx)
		if errors.Is(err, ErrName) || errors.Is(err, ErrClock) {
			m.end(err)
			return
		}
		if err != nil && ctx.Err() == nil {
			m.cfg.Logger.Error("list of members", "error", err)
		}
		if m.cfg.Cluster == nil && !m.Has() {
			m.end(ErrLost)
			return
		}
	}
}

// look reads what is new in the list and writes what follows from it. A log that does not answer is no error.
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
		if wasMember && !m.Has() { // lost
			return nil
		}
		if err := m.joinError(); err != nil {
			return err
		}
		if cmd := m.watchCommand(); cmd != nil {
			err = m.decide(call, cmd)
		}
		if err == nil {
			err = m.catchUp(call) // an answer is awaited from when its question was read
		}
	}
	if err == nil || errors.Is(err, events.ErrConflict) { // somebody else wrote: the next look sees it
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

// refused says why the process cannot join, if a member has answered its doubt.
func (m *Membership) joinError() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.skew != 0 {
		return fmt.Errorf("%w: it is %v ahead of the log's", ErrClock, m.skew.Round(time.Millisecond))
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
			return fmt.Errorf("%w: node %q answers, and wants it alone; start it as a part of the cluster", ErrOccupied, other.Node)
		}
		return fmt.Errorf("%w: node %q answers; stop it, or give this one a log of its own", ErrOccupied, other.Node)
	}
	return nil
}

// present notes that the list was read to its end: pauses and absences of the log are over.
func (m *Membership) markCaughtUp() {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if m.paused {
		m.paused, m.resumedAt = false, now
	}
	if !m.outageStart.IsZero() {
		if now.Sub(m.outageStart) >= minPause {
			m.outageEnd = now
		}
		m.outageStart = time.Time{}
	}
}

// catchUp reads what is new in the list.
func (m *Membership) catchUp(ctx context.Context) error {
	m.mu.Lock()
	from := m.nextRev
	m.mu.Unlock()
	changed := false
	for r, err := range m.cfg.Log.Read(ctx, cluster.Address.Stream(), events.Span{From: from}) {
		if errors.Is(err, events.ErrNotFound) {
			break
		}
		if err != nil {
			return err
		}
		f, err := events.Decode(r)
		if err != nil {
			return err
		}
		if err := m.apply(f, r); err != nil {
			return err
		}
		changed = true
	}
	m.mu.Lock()
	changed = changed && m.skew == 0
	m.mu.Unlock()
	if changed && m.cfg.Cluster != nil {
		m.cfg.Cluster.Changed(m.List())
	}
	return nil
}

// decide appends what follows from the command at the revision that it was decided on.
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
	drafts, err := events.Encode(events.Origin{ID: events.NewCommandID(seed[:]), Command: cmd, Node: m.cfg.Node, Rules: actors.Rules}, d.Facts)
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
