package transport

import (
	"errors"

	"github.com/asynkron/protoactor-go/actor"

	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// maxWatches bounds the watches that one other process may hold on local actors.
const maxWatches = 1 << 16

var errTooManyWatches = errors.New("the process watches too many actors")

// watch asks another process to report when one of its actors stops.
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
	// An ended link has already dropped the watch.
	_ = l.sendWatchMessage(func() bool { return removeWatch(l.localWatches, w) }, p)
}

// sendTerminated reports to the other process that a local actor has stopped, if the watch still
// exists.
func (l *link) sendTerminated(w watch, unknown bool) {
	p := &clusterv1.Parcel{
		To: w.watcher, From: w.watched, Message: &clusterv1.Parcel_Terminated{Terminated: &clusterv1.Terminated{Unknown: unknown}},
	}
	// If the link has ended, the other process notifies its watchers itself.
	_ = l.sendWatchMessage(func() bool { return removeWatch(l.remoteWatches, w) }, p)
}

func removeWatch(m map[watch]struct{}, w watch) bool {
	_, ok := m[w]
	delete(m, w)
	return ok
}

// notifyWatchers notifies local watchers that the other process is unreachable.
func (l *link) notifyWatchers(ours map[watch]struct{}) {
	for w := range ours {
		l.t.notifyWatcher(l.address, w, actor.TerminatedReason_AddressTerminated)
	}
}

// handleWatch registers a watch from the other process. Only the link's reader calls it.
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

// handleUnwatch removes a watch of the other process.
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

// releaseAll removes the remote watchers of an ended link from the local actors. The link's reader
// calls it before it exits.
func (l *link) releaseAll() {
	l.mu.Lock()
	theirs := l.remoteWatches
	l.remoteWatches = map[watch]struct{}{}
	l.mu.Unlock()
	for w := range theirs {
		l.release(w)
	}
}
