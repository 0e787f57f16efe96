package host

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
)

// Observe registers fn to be called with the facts of every decision once they are durable. The
// facts of one entity arrive in order. fn must not block. In a cluster, fn also receives, one at a
// time, the facts of other members that end or requeue a job, or that concern pipelines, modules,
// the policy, a tenant or a worker's status. Cluster.WatchedVerdictsOnly restricts the verdicts.
func (h *Host) Observe(fn func(to actors.Address, facts []events.Fact)) (stop func()) {
	return h.observers.add(fn)
}

// An observerList is read for every decision and rarely changes, so writers replace it with a copy.
type observerList struct {
	mu   sync.Mutex // held by writers
	list atomic.Pointer[[]*observer]
}

type observer func(actors.Address, []events.Fact)

func (l *observerList) add(o observer) (remove func()) {
	l.edit(func(list []*observer) []*observer { return append(list, &o) })
	return func() {
		l.edit(func(list []*observer) []*observer {
			return slices.DeleteFunc(list, func(other *observer) bool { return other == &o })
		})
	}
}

func (l *observerList) edit(change func([]*observer) []*observer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := change(slices.Clone(l.load()))
	l.list.Store(&next)
}

func (l *observerList) load() []*observer {
	if list := l.list.Load(); list != nil {
		return *list
	}
	return nil
}

func (l *observerList) notify(to actors.Address, facts []events.Fact) {
	for _, o := range l.load() {
		(*o)(to, facts)
	}
}
