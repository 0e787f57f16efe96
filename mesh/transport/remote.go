package transport

import (
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/asynkron/protoactor-go/actor"
	"google.golang.org/protobuf/proto"

	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// remote is every actor of every other process: a PID says which one is meant.
type remote struct{ t *Transport }

var errSender = errors.New("its sender is an actor of another process, which has to speak for itself")

// SendUserMessage is called by whoever sends. The message is written down before it returns.
func (r remote) SendUserMessage(pid *actor.PID, message any) {
	t := r.t
	_, m, sender := actor.UnwrapEnvelope(message)
	if _, ok := m.(*actor.DeadLetterResponse); ok { // who asks across processes watches
		return
	}
	from := ""
	if sender != nil {
		if !t.isLocal(sender) {
			t.logUnsendable(m, errSender)
			return
		}
		from = sender.Id
	}
	p, err := pack(pid.Id, from, m)
	if err != nil {
		t.logUnsendable(m, err)
		return
	}
	switch err := t.send(pid.Address, p); {
	case err == nil:
		t.sent.Add(1)
	case errors.Is(err, errFull), errors.Is(err, errClosed), errors.Is(err, ErrID), errors.Is(err, errTooLarge):
		if errors.Is(err, errTooLarge) {
			t.logUnsendable(m, err)
		}
		t.dropped.Add(1)
		t.system.DeadLetter.SendUserMessage(pid, message)
	default: // it cannot be encoded
		t.logUnsendable(m, err)
	}
}

func (t *Transport) send(address string, p *clusterv1.Parcel) error {
	size := proto.Size(p)
	for {
		l, err := t.link(address)
		if err != nil {
			return err
		}
		if err := l.send(p, size); !errors.Is(err, errEnded) {
			return err
		}
	}
}

// SendSystemMessage lets actors watch each other. Nothing else that the system says to an actor leaves the process.
func (r remote) SendSystemMessage(pid *actor.PID, message any) {
	switch m := message.(type) {
	case *actor.Watch:
		r.t.watch(pid, m.Watcher)
	case *actor.Unwatch:
		if l := r.t.current(pid.Address); l != nil {
			l.unwatch(watch{watched: pid.Id, watcher: m.Watcher.Id})
		}
	case *actor.Terminated:
		if l := r.t.current(pid.Address); l != nil { // else the watcher knows that we cannot be heard
			l.sendTerminated(watch{watched: m.Who.Id, watcher: pid.Id}, m.Why == actor.TerminatedReason_NotFound)
		}
	default:
		r.t.logUnsendable(message, errNotClusterMessage)
	}
}

// Stop does nothing: an actor is stopped by its own process.
func (r remote) Stop(*actor.PID) { r.t.logUnsendable(&actor.Stop{}, errNotClusterMessage) }

// refuse says once for each type that a message does not travel: that is a mistake in the program.
func (t *Transport) logUnsendable(message any, why error) {
	kind := reflect.TypeOf(message)
	if _, logged := t.logged.LoadOrStore(kind, true); !logged {
		t.log.Error("message cannot go to another process", "type", fmt.Sprint(kind), "err", why)
	}
}

func (t *Transport) isLocal(pid *actor.PID) bool {
	return pid.Address == t.id || pid.Address == "nonhost" // the latter: made before Open
}

// local finds the actor of a name. Those that the system has for itself are nobody's business: one of them panics when it
// gets a message.
func (t *Transport) local(name string) (actor.Process, bool) {
	if name == "deadletter" || name == "eventstream" || strings.HasPrefix(name, "guardian$") {
		return nil, false
	}
	return t.system.ProcessRegistry.GetLocal(name)
}

// tell gives a watcher the end of what it watched.
func (t *Transport) notifyWatcher(address string, w watch, why actor.TerminatedReason) {
	if p, ok := t.local(w.watcher); ok {
		p.SendSystemMessage(actor.NewPID(t.id, w.watcher), &actor.Terminated{Who: actor.NewPID(address, w.watched), Why: why})
	}
}
