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

// remote is the actor.Process for all actors in other processes. The PID argument selects the
// actor.
type remote struct{ t *Transport }

var errSender = errors.New("sender is an actor of another process; messages cannot be relayed on its behalf")

// SendUserMessage runs on the sender's goroutine. It encodes the message before it returns.
func (r remote) SendUserMessage(pid *actor.PID, message any) {
	t := r.t
	_, m, sender := actor.UnwrapEnvelope(message)
	// Do not forward it: a remote sender learns that an actor is gone by watching it.
	if _, ok := m.(*actor.DeadLetterResponse); ok {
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
	default: // The message cannot be encoded.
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

// SendSystemMessage forwards Watch, Unwatch and Terminated. No other system message leaves the
// process.
func (r remote) SendSystemMessage(pid *actor.PID, message any) {
	switch m := message.(type) {
	case *actor.Watch:
		r.t.watch(pid, m.Watcher)
	case *actor.Unwatch:
		if l := r.t.current(pid.Address); l != nil {
			l.unwatch(watch{watched: pid.Id, watcher: m.Watcher.Id})
		}
	case *actor.Terminated:
		// Without a link, the watcher has already been notified that this process is unreachable.
		if l := r.t.current(pid.Address); l != nil {
			l.sendTerminated(watch{watched: m.Who.Id, watcher: pid.Id}, m.Why == actor.TerminatedReason_NotFound)
		}
	default:
		r.t.logUnsendable(message, errNotClusterMessage)
	}
}

// Stop only logs an error, because an actor can be stopped only by its own process.
func (r remote) Stop(*actor.PID) { r.t.logUnsendable(&actor.Stop{}, errNotClusterMessage) }

// logUnsendable logs, once per type, that a message cannot be sent. This indicates a programming
// error.
func (t *Transport) logUnsendable(message any, why error) {
	kind := reflect.TypeOf(message)
	if _, logged := t.logged.LoadOrStore(kind, true); !logged {
		t.log.Error("cannot send a message to another process", "type", fmt.Sprint(kind), "err", why)
	}
}

func (t *Transport) isLocal(pid *actor.PID) bool {
	return pid.Address == t.id || pid.Address == "nonhost" // PIDs created before Open have the address "nonhost".
}

// local looks up a local actor by name. It hides the actor system's internal processes, one of
// which panics when it receives a message.
func (t *Transport) local(name string) (actor.Process, bool) {
	if name == "deadletter" || name == "eventstream" || strings.HasPrefix(name, "guardian$") {
		return nil, false
	}
	return t.system.ProcessRegistry.GetLocal(name)
}

// notifyWatcher sends Terminated to a local watcher.
func (t *Transport) notifyWatcher(address string, w watch, why actor.TerminatedReason) {
	if p, ok := t.local(w.watcher); ok {
		p.SendSystemMessage(actor.NewPID(t.id, w.watcher), &actor.Terminated{Who: actor.NewPID(address, w.watched), Why: why})
	}
}
