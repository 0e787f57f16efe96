// Package hosttest connects the actor systems of several hosts in memory, for tests in virtual time.
//
// A Network behaves like mesh/transport: messages between two processes arrive in order, a message may be lost, sending
// never blocks, and watchers are notified when a link breaks but not when it only stalls.
//
// This package is not offered to other programs, and may change in any release.
package hosttest

import (
	"log/slog"
	"sync"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/host"
)

// Condition is the state of the path from one process to another.
type Condition int

// The conditions of a path.
const (
	Up      Condition = iota
	Lossy             // messages are dropped without notification
	Stalled           // messages are held back
	Down              // the link breaks, and waiting messages are dropped
)

const (
	latency    = 500 * time.Microsecond
	stallProbe = 100 * time.Millisecond // the interval at which a stalled path is checked
)

// Network carries messages between processes.
type Network struct {
	condition func(from, to string) Condition

	mu      sync.Mutex                    // guards the maps, and the links in them
	systems map[string]*actor.ActorSystem // by address
	links   map[path]*link
}

type path struct{ from, to string }

// link is one direction of the connection between two processes.
type link struct {
	queue   []envelope
	busy    bool // a goroutine is delivering the queue
	watches []watch
}

// envelope and watch hold names instead of PIDs. A PID caches the process that it resolves to, so one that two actor
// systems shared would let messages bypass the network.
type envelope struct {
	to, sender string // sender is empty if there is none
	message    proto.Message
}

type watch struct{ watcher, watched string }

// NewNetwork returns a network that calls condition whenever it has messages to deliver on a path.
func NewNetwork(condition func(from, to string) Condition) *Network {
	return &Network{condition: condition, systems: map[string]*actor.ActorSystem{}, links: map[path]*link{}}
}

// Join returns the actor system of a new process.
func (n *Network) Join(address string, logger *slog.Logger) *actor.ActorSystem {
	system := host.NewSystem(logger)
	system.ProcessRegistry.Address = address
	system.ProcessRegistry.RegisterAddressResolver(func(*actor.PID) (actor.Process, bool) {
		return remote{network: n, from: address}, true
	})
	n.mu.Lock()
	defer n.mu.Unlock()
	n.systems[address] = system
	return system
}

// Leave removes a process and breaks its links.
func (n *Network) Leave(address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.systems, address)
	for p := range n.links {
		if p.from == address || p.to == address {
			n.breakLink(p)
		}
	}
}

// breakLink ends both directions of a link and notifies their watchers. The caller holds mu.
func (n *Network) breakLink(broken path) {
	for _, p := range []path{broken, {from: broken.to, to: broken.from}} {
		l, system := n.links[p], n.systems[p.from]
		if l == nil {
			continue
		}
		for _, w := range l.watches {
			if system == nil {
				break
			}
			if ref, ok := system.ProcessRegistry.GetLocal(w.watcher); ok {
				who := actor.NewPID(p.to, w.watched)
				ref.SendSystemMessage(system.NewLocalPID(w.watcher), &actor.Terminated{
					Who: who,
					Why: actor.TerminatedReason_AddressTerminated,
				})
			}
		}
		l.queue = nil
		l.watches = nil
	}
}

// enqueue calls add with the path's link under mu, and schedules a delivery.
func (n *Network) enqueue(p path, add func(*link)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.links[p]
	if l == nil {
		l = new(link)
		n.links[p] = l
	}
	add(l)
	if !l.busy {
		l.busy = true
		time.AfterFunc(latency, func() { n.deliver(p, l) })
	}
}

func (n *Network) deliver(p path, l *link) {
	condition := n.condition(p.from, p.to)
	n.mu.Lock()
	defer n.mu.Unlock()
	system := n.systems[p.to]
	switch {
	case system == nil || n.systems[p.from] == nil || condition == Down:
		n.breakLink(p)
	case condition == Stalled:
		time.AfterFunc(stallProbe, func() { n.deliver(p, l) })
		return
	case condition == Up:
		for _, x := range l.queue {
			var sender *actor.PID
			if x.sender != "" {
				sender = actor.NewPID(p.from, x.sender)
			}
			system.Root.RequestWithCustomSender(system.NewLocalPID(x.to), x.message, sender)
		}
	}
	l.queue = nil
	l.busy = false
}

// remote stands for the actors of all other processes, as seen from one address.
type remote struct {
	network *Network
	from    string
}

func (r remote) SendUserMessage(pid *actor.PID, message any) {
	_, m, sender := actor.UnwrapEnvelope(message)
	// Like mesh/transport, the network does not carry the reply to a message for an actor that is gone. That reply is
	// sent from within deliver, which holds mu.
	if _, ok := m.(*actor.DeadLetterResponse); ok {
		return
	}
	x := envelope{to: pid.Id, sender: sender.GetId(), message: proto.Clone(m.(proto.Message))}
	r.network.enqueue(path{from: r.from, to: pid.Address}, func(l *link) { l.queue = append(l.queue, x) })
}

func (r remote) SendSystemMessage(pid *actor.PID, message any) {
	if w, ok := message.(*actor.Watch); ok {
		r.network.enqueue(path{from: r.from, to: pid.Address}, func(l *link) {
			l.watches = append(l.watches, watch{watcher: w.Watcher.Id, watched: pid.Id})
		})
	}
}

func (remote) Stop(*actor.PID) {}
