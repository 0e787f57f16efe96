package host

import (
	"errors"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// delayedRestart is the supervisor strategy for entities. It restarts a failed actor after an exponential
// delay with a cap and jitter. It never gives up, because the entity's work is still in the log and
// must not be dropped. If the parent is closed, it stops the actor instead.
type delayedRestart struct {
	parent           *parent
	min, max, window time.Duration
}

func (b delayedRestart) HandleFailure(
	sys *actor.ActorSystem, sup actor.Supervisor, child *actor.PID, rs *actor.RestartStatistics, reason, _ any,
) {
	if rs.NumberOfFailures(b.window) == 0 {
		rs.Reset()
	}
	rs.Fail()
	delay := ctxtime.Jitter(ctxtime.Backoff(b.min, b.max, rs.FailureCount()-1))
	sys.EventStream.Publish(&actor.SupervisorEvent{Child: child, Reason: reason, Directive: actor.RestartDirective})
	if b.parent.isClosed() {
		delay = 0
	}
	time.AfterFunc(delay, func() {
		if b.parent.isClosed() {
			sup.StopChildren(child)
			return
		}
		sup.RestartChildren(child)
		if addr, ok := b.parent.entityOf(child); ok {
			sys.Root.Send(child, restarted{addr})
		}
	})
}

func isNotFound(err error) bool { return errors.Is(err, events.ErrNotFound) }
func isConflict(err error) bool { return errors.Is(err, events.ErrConflict) }
