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

// The refusals of the room.
var (
	ErrInvalid  = errors.New("member is malformed")
	ErrNoMember = errors.New("not a member")
)

// The times of the protocol. Beat, Calm, Return and MaxWait are for the process that watches.
const (
	Beat    = 500 * time.Millisecond
	Silence = 2 * time.Second  // without a beat: a reason to doubt
	Answer  = time.Second      // that a doubted member has, from the moment the doubt was read back
	Cut     = 5 * time.Second  // without beats both ways, between two that answer: one leaves
	Settled = 3 * time.Second  // into a cut, what both sides wrote of whom they hear is up to date
	Return  = 5 * time.Second  // that a process waits before it joins again, doubled each time
	MaxWait = 5 * time.Minute  // bounds that
	MaxAsk  = 30 * time.Second // bounds the pauses between the doubts of a process outside
	Calm    = 10 * time.Minute // as a member, after which Return begins anew
)

// MaxMembers bounds a cluster: everybody beats to everybody.
const MaxMembers = 64

// Decide answers a command under rules version 1. To look around is never refused: most often there is nothing to write.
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

// view is what a process senses, less what it owes to its own pauses and outages of the log.
type view struct {
	me            Run
	join          *eventv1.MemberJoined
	peers         map[string]peer
	sinceReport   time.Duration
	outside, wait time.Duration
	works         bool
}

type peer struct {
	silent, cut, logUnavailable, sinceFact, sinceReport time.Duration
	broken                                              bool
}

// forever is how long a member has been silent that was never heard.
const forever = 24 * time.Hour

func (s State) viewOf(w *eventv1.WatchMembers) (view, error) {
	me := runOf(w.Me)
	if me.Node == "" || len(me.Node) > shard.MaxNode || !utf8.ValidString(me.Node) || me.Number == 0 || len(w.Members) > MaxMembers {
		return view{}, ErrInvalid
	}
	awake, logAvailable := fromMillis(w.AwakeMs), fromMillis(w.LogBackMs)
	listening := awake
	if !s.Has(me) { // who wants to join must have heard the others
		listening = forever
	}
	v := view{
		me: me, join: w.Seat, peers: map[string]peer{}, sinceReport: fromMillis(w.ToldMs),
		outside: fromMillis(w.OutsideMs), wait: fromMillis(w.WaitMs), works: w.Works,
	}
	for _, m := range w.Members {
		v.peers[m.Node] = peer{
			silent: min(fromMillis(m.SilentMs), listening), cut: min(fromMillis(m.CutMs), listening), broken: m.Broken,
			logUnavailable: min(fromMillis(m.LogAwayMs), logAvailable), sinceFact: min(fromMillis(m.ReadMs), awake, logAvailable), sinceReport: fromMillis(m.ToldMs),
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
			// Who leaves is chosen by what both wrote of whom they hear: it must be younger than the cut.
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

// fromOutside decides for a process that is no member.
func (s State) watchAsNonMember(v view) events.Fact {
	if before, ok := s.ByNode(v.me.Node); ok { // an earlier run, or somebody else of the same name: does it answer?
		return s.probe(before, v, 0)
	}
	hears := len(s.reachableNodes(v))
	switch {
	case len(s.Members) == 0 || hears == len(s.Members) && v.outside >= v.wait:
		if v.join == nil || len(s.Members) >= MaxMembers {
			return nil
		}
		return v.join
	case hears > 0 || v.outside < Silence:
		return nil
	}
	// It hears nobody. If the oldest member lives, it looks after the others; if it does not, the next one is asked.
	return s.probe(s.Members[0], v, min(v.outside/2, MaxAsk))
}

// ask finds out through the log alone whether a member lives, but not again before the pause is over.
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

// heardBy lists the members that the process hears both ways, in the order of the list.
func (s State) reachableNodes(v view) (nodes []string) {
	for _, m := range s.Members {
		if m.Node != v.me.Node && v.peer(m.Node).cut < Silence {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}
