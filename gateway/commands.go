package gateway

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// commandSender sends the gateway's commands to the entities, and retries them. It is safe for concurrent use.
type commandSender struct {
	ctx     context.Context // ends the retries
	host    Orchestrator
	timeout time.Duration // of one call of execute
	log     *slog.Logger

	executing atomic.Int64  // calls of execute in progress
	stripped  atomic.Uint64 // see Stats.Stripped
}

// strip sends StripSlot, which takes the task from its worker so that the slot can be assigned
// again.
func (cs *commandSender) strip(t actors.Task, why eventv1.StripReason, detail string) {
	cs.sendStrip(t, &eventv1.StripSlot{Token: t.Token, Reason: why, Detail: detail})
}

func (cs *commandSender) sendStrip(t actors.Task, c *eventv1.StripSlot) {
	cs.stripped.Add(1)
	cs.send(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_StripSlot{StripSlot: c}}, 0)
}

// send sends a command without waiting for the reply. It retries while the entity is busy or
// its store is unavailable, because losing the command would leave a task or a worker stuck.
func (cs *commandSender) send(to actors.Address, cmd *eventv1.Command, attempt int) {
	cs.host.Tell(to, cmd, func(_ any, err error) {
		if err == nil || !temporary(err) || attempt >= maxCommandRetries || cs.ctx.Err() != nil {
			return
		}
		time.AfterFunc(retryPause(attempt), func() {
			if cs.ctx.Err() == nil {
				cs.send(to, cmd, attempt+1)
			}
		})
	})
}

const maxCommandRetries = 12

// retryPause returns a delay that starts at 10 ms and doubles with each attempt, up to 5 s.
func retryPause(attempt int) time.Duration {
	return ctxtime.Backoff(10*time.Millisecond, 5*time.Second, attempt)
}

// extendDeadline asks a task's slot to move its deadline to timeout from now.
func (cs *commandSender) extendDeadline(t actors.Task, timeout time.Duration) {
	cs.send(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{Kind: &eventv1.Command_ExtendDeadline{
		ExtendDeadline: &eventv1.ExtendDeadline{
			Token:          t.Token,
			TimeoutMs:      uint32(timeout.Milliseconds()),
			LargeContentMs: uint32(largeContentTime(t.Spec).Milliseconds()),
		},
	}}, 0)
}

// recordSave tells a task's slot that the worker has a save.
func (cs *commandSender) recordSave(t actors.Task) {
	cs.send(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{
		Kind: &eventv1.Command_RecordSave{RecordSave: &eventv1.RecordSave{Token: t.Token}},
	}, 0)
}

// recordTaskAck sends a slot the time at which its worker acknowledged the task.
func (cs *commandSender) recordTaskAck(t actors.Task, since time.Time) {
	cs.send(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{
		AtUs: since.UnixMicro(), Kind: &eventv1.Command_AckTask{AckTask: &eventv1.AckTask{Token: t.Token}},
	}, 0)
}

// maxExecuting is the number of sessions that may wait for their workers' entities before new
// connections are refused. If a whole fleet were let in at once, every handshake would time out in
// the host's queue and start again, and none would finish.
const maxExecuting = 512

// execute sends a command and waits for the reply. It retries temporary errors until CommandTimeout has passed.
func (cs *commandSender) execute(to actors.Address, cmd *eventv1.Command) (any, error) {
	cs.executing.Add(1)
	defer cs.executing.Add(-1)
	ctx, cancel := context.WithTimeout(cs.ctx, cs.timeout)
	defer cancel()
	for attempt := 0; ; attempt++ {
		reply, err := cs.host.Do(ctx, to, cmd)
		if err == nil || !temporary(err) || ctx.Err() != nil {
			return reply, err
		}
		if ctxtime.Sleep(ctx, retryPause(attempt)) != nil {
			return nil, err
		}
	}
}

// workerCommand executes a command on a worker's entity. It converts a failure into the *rejection or *wire.Error that
// the session should end with.
func (cs *commandSender) workerCommand(w *workerIdentity, cmd *eventv1.Command) (any, error) {
	reply, err := cs.execute(actors.WorkerAddress(w.key[:]), cmd)
	switch {
	case err == nil:
		return reply, nil
	case errors.Is(err, worker.ErrBanned):
		return nil, &rejection{reason: eventv1.RejectionReason_REJECTION_REASON_BANNED, detail: "the worker is banned"}
	case errors.Is(err, worker.ErrInvalid):
		return nil, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_MALFORMED, "%s", clip(err.Error()))
	}
	if cs.ctx.Err() == nil { // A shutdown cancels the commands that are under way.
		cs.log.Error("worker command failed", "worker", w.shortKey(), "error", err)
	}
	return nil, wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE, "try again later")
}

// temporary reports whether a failed command may succeed when retried, which is the case unless an
// entity refused it or it was cancelled.
func temporary(err error) bool {
	for _, refusal := range permanentErrors {
		if errors.Is(err, refusal) {
			return false
		}
	}
	return !errors.Is(err, context.Canceled)
}

var permanentErrors = []error{
	assignment.ErrInvalid, assignment.ErrNotWaiting, assignment.ErrStaleToken, assignment.ErrStaleTimer,
	assignment.ErrDuplicate, assignment.ErrClosed, assignment.ErrSecondResult, assignment.ErrCannotAnnounce,
	worker.ErrInvalid, worker.ErrNotRegistered, worker.ErrBanned, worker.ErrNoProfile,
	pool.ErrInvalid, pool.ErrFull, pool.ErrNoInvitation, pool.ErrExpired, pool.ErrUsed, pool.ErrRevoked, pool.ErrRemoved,
	actors.ErrUnknownCommand, actors.ErrUndecidable,
}
