package transport

import (
	"errors"

	"github.com/asynkron/protoactor-go/actor"

	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// mostWatches is how many actors here the actors of one other process may watch.
const maxWatches = 1 << 16

var errTooManyWatches = errors.New("the process watches too many actors")

// watch asks another process to say when an actor ends.
func (t *Transport) watch(pid, watcher *actor.PID) {
	w := watch{watched: pid.Id, watcher: watcher.Id}
	p := &clusterv1.Parcel{To: w.watched, From: w.watcher, Message: &clusterv1.Parcel_Watch{Watch: &clusterv1.Watch{}}}
	for {
		l, err := t.link(pid.Address)
		if err != nil {
			t.notifyWatcher(pid.Address, w, actor.TerminatedReason_AddressTerminated)
			return
		}
		if l.sendWatchMessage(func() bool { l.localWatches[w] = struct{}{}; return true }, p) == nil {
			return
		}
	}
}

func (l *link) unwatch(w watch) {
	p := &clusterv1.Parcel{To: w.watched, From: w.watcher, Message: &clusterv1.Parcel_Unwatch{Unwatch: &clusterv1.Unwatch{}}}
	_ = l.sendWatchMessage(func() bool { return removeWatch(l.localWatches, w) }, p) // an ended link has forgotten it
}

// terminated tells the other process that an actor here has ended, if somebody there watches it.
func (l *link) sendTerminated(w watch, unknown bool) {
	p := &clusterv1.Parcel{
		To: w.watcher, From: w.watched, Message: &clusterv1.Parcel_Terminated{Terminated: &clusterv1.Terminated{Unknown: unknown}},
	}
	_ = l.sendWatchMessage(func() bool { return removeWatch(l.remoteWatches, w) }, p) // when a link ends its watchers are told
}

func removeWatch(m map[watch]struct{}, w watch) bool {
	_, ok := m[w]
	delete(m, w)
	return ok
}

// tellAll tells our watchers that the process cannot be heard any more.
func (l *link) notifyWatchers(ours map[watch]struct{}) {
	for w := range ours {
		l.t.notifyWatcher(l.address, w, actor.TerminatedReason_AddressTerminated)
	}
}

// watched begins a watch of the other process. Only the link's reader calls it.
func (l *link) handleWatch(w watch) error {
	l.mu.Lock()
	l.remoteWatches[w] = struct{}{}
	n := len(l.remoteWatches)
	l.mu.Unlock()
	if n > maxWatches {
		return errTooManyWatches
	}
	if p, ok := l.t.local(w.watched); ok {
		p.SendSystemMessage(actor.NewPID(l.t.id, w.watched), &actor.Watch{Watcher: actor.NewPID(l.address, w.watcher)})
		return nil
	}
	l.sendTerminated(w, true)
	return nil
}

// unwatched ends it.
func (l *link) handleUnwatch(w watch) {
	l.mu.Lock()
	known := removeWatch(l.remoteWatches, w)
	l.mu.Unlock()
	if known {
		l.release(w)
	}
}

func (l *link) release(w watch) {
	if p, ok := l.t.local(w.watched); ok {
		p.SendSystemMessage(actor.NewPID(l.t.id, w.watched), &actor.Unwatch{Watcher: actor.NewPID(l.address, w.watcher)})
	}
}

// releaseAll lets our actors forget the watchers of a link that has ended. Its reader calls it last.
func (l *link) releaseAll() {
	l.mu.Lock()
	theirs := l.remoteWatches
	l.remoteWatches = map[watch]struct{}{}
	l.mu.Unlock()
	for w := range theirs {
		l.release(w)
	}
}
