package lending

import (
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
)

// orphans accounts for tasks that local workers may still hold, but whose end this dispatcher will
// never be notified of: the task's shard has moved, the loan that covered it has ended, or the
// worker has brought it from another member. Each orphan uses one credit until the gateway reports
// that the worker holds fewer tasks than the matcher counts. Only the dispatcher's actor uses this
// type.
type orphans struct {
	matcher *dispatch.Matcher
	held    func(worker []byte) uint32 // nil if the gateway does not report it
	next    uint64
	names   map[string][]string // by worker, the IDs of the placeholder jobs that occupy its credits in the matcher
}

func newOrphans(m *dispatch.Matcher, held func([]byte) uint32) orphans {
	return orphans{matcher: m, held: held, names: map[string][]string{}}
}

// add occupies one of a worker's credits for an orphaned task, unless the local gateway reports
// that the worker holds no task.
func (o *orphans) add(worker []byte) {
	if o.held == nil || o.held(worker) == 0 {
		return
	}
	o.next++
	name := fmt.Sprint(foreignPrefix, "orphan", foreignPrefix, o.next)
	o.matcher.Hold(actors.Hold{Job: name, Holder: actors.Holder{Worker: worker}})
	o.names[string(worker)] = append(o.names[string(worker)], name)
}

// adopt accounts for the tasks that a worker has brought from another member.
func (o *orphans) adopt(worker []byte) {
	if o.held == nil {
		return
	}
	for range int(o.held(worker)) - int(o.matcher.InFlight(worker)) {
		o.add(worker)
	}
}

// release frees the credits of the orphaned tasks that have ended.
func (o *orphans) release() {
	for key, names := range o.names {
		held := o.held([]byte(key))
		for len(names) > 0 && (int(held) < len(names) || held < o.matcher.InFlight([]byte(key))) {
			o.matcher.Drop(names[0])
			names = names[1:]
		}
		o.names[key] = names
		if len(names) == 0 {
			delete(o.names, key)
		}
	}
}
