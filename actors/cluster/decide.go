package cluster

import (
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/shard"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These errors are the refusals of the membership entity.
var (
	ErrInvalid  = errors.New("malformed membership command")
	ErrNoMember = errors.New("the process is not a member of the cluster")
)

// These are the durations of the protocol. Beat, Calm, Return and MaxWait are applied by the
// process that sends WatchMembers, not by Decide. Beat is the interval between heartbeats.
const (
	Beat    = 500 * time.Millisecond
	Silence = 2 * time.Second // time without a heartbeat after which a member is suspected in the log (MemberDoubted)
	// Answer is the time that a suspected member has to respond, counted from when MemberDoubted
	// was read from the log.
	Answer = time.Second
	Cut    = 5 * time.Second // time without two-way heartbeats after which one of two live members leaves
	// Settled is the time after the start of a partition from which a member's report of the nodes
	// that it can reach counts as current.
	Settled = 3 * time.Second
	Return  = 5 * time.Second // delay before a removed process rejoins; doubled after each further removal
	MaxWait = 5 * time.Minute // upper limit of the rejoin delay
	// MaxAsk is the longest interval at which a process that reaches no member tests, through the
	// log, whether the oldest member is alive.
	MaxAsk = 30 * time.Second
	Calm   = 10 * time.Minute // time as a member after which the rejoin delay is reset
)

// MaxMembers is the maximum size of a cluster. It is small because every member sends heartbeats to
// every other.
const MaxMembers = 64

// Decide handles a command under rules version 1. A well-formed WatchMembers is never refused, and
// usually writes nothing.
func Decide(s State, cmd *eventv1.Command) (actors.Decision, error) {
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_WatchMembers:
		v, err := s.viewOf(k.WatchMembers)
		if err != nil {
			return actors.Decision{}, err
		}
		if f := s.watch(v); f != nil {
			return actors.Decision{Facts: []events.Fact{f}}, nil
		}
		return actors.Decision{}, nil
	case *eventv1.Command_LeaveCluster:
		me := runOf(k.LeaveCluster.Me)
		if !s.Has(me) {
			return actors.Decision{}, ErrNoMember
		}
		return actors.Decision{Facts: []events.Fact{&eventv1.MemberLeft{Who: me.Wire()}}}, nil
	}
	return actors.Decision{}, fmt.Errorf("cluster: %w: %T", actors.ErrUnknownCommand, cmd.Kind)
}

// A view holds one process's observations of the other members, from a WatchMembers command. The
// durations are reduced so that they exclude that process's own pauses and outages of the log.
type view struct {
	me            Run
	join          *eventv1.MemberJoined
	peers         map[string]peer
	sinceReport   time.Duration
	outside, wait time.Duration
	works         bool
}

// A peer holds the observations of one other member. silent is the time since its last heartbeat,
// and cut the time since heartbeats last passed in both directions. sinceFact and sinceReport are
// the times since the last fact about it, and its last report of reachable nodes, were read. broken
// means that the connection to it has broken.
type peer struct {
	silent, cut, logUnavailable, sinceFact, sinceReport time.Duration
	broken                                              bool
}

// forever is the duration of silence assumed for a member that never sent a heartbeat.
const forever = 24 * time.Hour

func (s State) viewOf(w *eventv1.WatchMembers) (view, error) {
	me := runOf(w.Me)
	if me.Node == "" || len(me.Node) > shard.MaxNode || !utf8.ValidString(me.Node) || me.Number == 0 ||
		len(w.Members) > MaxMembers {
		return view{}, ErrInvalid
	}
	awake := fromMillis(w.AwakeMs)
	logAvailable := fromMillis(w.LogBackMs)
	listening := awake
	// For a non-member, pauses are not deducted from the time without heartbeats, because it may
	// join only if it has really received the members' heartbeats.
	if !s.Has(me) {
		listening = forever
	}
	v := view{
		me: me, join: w.Seat, peers: map[string]peer{}, sinceReport: fromMillis(w.ToldMs),
		outside: fromMillis(w.OutsideMs), wait: fromMillis(w.WaitMs), works: w.Works,
	}
	for _, m := range w.Members {
		v.peers[m.Node] = peer{
			silent:         min(fromMillis(m.SilentMs), listening),
			cut:            min(fromMillis(m.CutMs), listening),
			broken:         m.Broken,
			logUnavailable: min(fromMillis(m.LogAwayMs), logAvailable),
			sinceFact:      min(fromMillis(m.ReadMs), awake, logAvailable),
			sinceReport:    fromMillis(m.ToldMs),
		}
	}
	return v, nil
}

func fromMillis(ms uint64) time.Duration {
	return time.Duration(min(ms, uint64(forever/time.Millisecond))) * time.Millisecond
}

func (v view) peer(node string) peer {
	if p, ok := v.peers[node]; ok {
		return p
	}
	return peer{silent: forever, cut: forever, sinceFact: forever, sinceReport: forever}
}

func (p peer) suspect() bool { return p.broken || p.silent >= Silence || p.logUnavailable >= Silence }

// watch returns the fact that the process should append now, if any.
func (s State) watch(v view) events.Fact {
	me := s.index(v.me)
	if me < 0 {
		return s.watchAsNonMember(v)
	}
	if s.Members[me].Doubted {
		return &eventv1.MemberConfirmed{Who: v.me.Wire(), Hears: s.reachableNodes(v), Works: v.works}
	}
	for i, m := range s.Members {
		if i == me {
			continue
		}
		p := v.peer(m.Node)
		if m.Doubted {
			if p.sinceFact >= Answer && p.suspect() {
				return &eventv1.MemberLost{Who: m.Wire(), By: v.me.Wire()}
			}
			continue
		}
		if p.cut >= Cut {
			// The two members' reports of the nodes that they can reach decide which one leaves, so
			// both reports must be newer than the partition. MemberDoubted carries this member's
			// report, and the answer carries the other's.
			if max(p.sinceReport, v.sinceReport)+Settled > p.cut {
				return s.doubt(m, v)
			}
			if s.mustLeave(me, i) {
				return &eventv1.MemberLeft{Who: v.me.Wire()}
			}
		}
		answered := m.Doubter != Run{} && p.sinceFact < Cut
		if p.suspect() && !answered {
			return s.doubt(m, v)
		}
	}
	return nil
}

// watchAsNonMember returns the fact that a process outside the cluster should append now, if any.
func (s State) watchAsNonMember(v view) events.Fact {
	// A member with this node name is an earlier incarnation of this process, or another process.
	if before, ok := s.ByNode(v.me.Node); ok {
		return s.probe(before, v, 0)
	}
	reachable := len(s.reachableNodes(v))
	switch {
	case len(s.Members) == 0 || reachable == len(s.Members) && v.outside >= v.wait:
		if v.join == nil || len(s.Members) >= MaxMembers {
			return nil
		}
		return v.join
	case reachable > 0 || v.outside < Silence:
		return nil
	}
	// The process reaches no member. If the oldest member is alive, it will detect failures of the
	// others. If it is not, it is declared lost and the next one is probed.
	return s.probe(s.Members[0], v, min(v.outside/2, MaxAsk))
}

// probe uses only the log to find out whether m is alive. It returns MemberLost if m has left a
// MemberDoubted unanswered for too long. If m is not suspected, it returns MemberDoubted, but only
// when the last fact about m is at least as old as pause. Otherwise it returns nil.
func (s State) probe(m Member, v view, pause time.Duration) events.Fact {
	read := v.peer(m.Node).sinceFact
	switch {
	case m.Doubted && read >= Answer:
		return &eventv1.MemberLost{Who: m.Wire(), By: v.me.Wire()}
	case !m.Doubted && read >= pause:
		return s.doubt(m, v)
	}
	return nil
}

func (s State) doubt(m Member, v view) events.Fact {
	return &eventv1.MemberDoubted{Who: m.Wire(), By: v.me.Wire(), Hears: s.reachableNodes(v), Works: v.works}
}

// reachableNodes returns the members with which the process exchanges heartbeats in both
// directions, in membership order.
func (s State) reachableNodes(v view) (nodes []string) {
	for _, m := range s.Members {
		if m.Node != v.me.Node && v.peer(m.Node).cut < Silence {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}
