package host

import (
	"github.com/shardy-network/orchestrator/actors/crew"
)

// idleGoroutines is the most idle goroutines that the host's pool keeps.
const idleGoroutines = 1024

// A scheduler gives goroutines to the mailboxes of the host's actors.
type scheduler struct {
	pool *crew.Pool
	// queue runs the mailboxes on a few goroutines, which is faster as long as actors rarely block. It is nil if every
	// append blocks.
	queue *crew.Queue
	// remoteLog says that an actor must leave the queue before it waits for the log.
	remoteLog bool
	parents   int // the number of parents among which the shards are divided
}

// run schedules the mailbox of an entity or of one of the host's own actors.
func (s *scheduler) run(m crew.Job) {
	if s.queue == nil {
		s.runAlone(m)
		return
	}
	s.queue.Go(m)
}

// runAlone runs the mailbox of an actor that blocks on the log on a goroutine of its own.
func (s *scheduler) runAlone(m crew.Job) { s.pool.Go(m.Run) }

// mayBlock must be called before the actor waits for the log. The actors that share its goroutine then continue on
// another one.
func (e *entityActor) mayBlock() {
	if s := &e.parent.host.scheduler; s.remoteLog && !e.blocking {
		e.blocking = true
		s.queue.Leave()
	}
}

// rejoin undoes mayBlock at the end of a message.
func (e *entityActor) rejoin() {
	if e.blocking {
		e.blocking = false
		e.parent.host.scheduler.queue.Rejoin()
	}
}
