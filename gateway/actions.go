package gateway

import (
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// This file connects a worker's task table with the outside. The caller of each method holds the entry's lock, so none
// of them may block.

// attachment is the data that accompanies an event, but that the table does not see. The event's actions use it.
type attachment struct {
	input       taskInput             // of Loaded
	result      *pendingResult        // of Result
	reply       *workerv1.TaskSettled // of Settled; nil if the result was recorded
	transferred *[]actors.Task        // of Moved; receives the tasks
}

var actionLists = sync.Pool{New: func() any { return new([]tasktable.Action) }}

// step applies an event to the table, queues the resulting actions in their order, and sends the tasks for which the
// connection has space.
func (w *workerEntry) step(e tasktable.Event) { w.stepWith(e, attachment{}) }

func (w *workerEntry) stepWith(e tasktable.Event, with attachment) {
	now := time.Now()
	awaited := w.table.Count(tasktable.Awaited)
	lapsed := w.table.Count(tasktable.Lapsed)
	w.apply(e, with, now)
	if s := w.session.Load(); s != nil {
		s.sends.sendQueued(w, now)
		s.work.followTable(&w.table)
	}
	if n := w.table.Count(tasktable.Awaited) - awaited; n != 0 {
		w.gw.workers.awaited.Add(int64(n))
	}
	if n := w.table.Count(tasktable.Lapsed) - lapsed; n != 0 {
		w.gw.workers.lapsed.Add(int64(n))
	}
	w.endReportsLocked(now)
	w.setTimerLocked(now)
}

// apply is the part of step that an action may use to answer at once. It reports whether the event had any actions.
func (w *workerEntry) apply(e tasktable.Event, with attachment, now time.Time) (acted bool) {
	list := actionLists.Get().(*[]tasktable.Action)
	actions := w.table.Step(e, now, (*list)[:0])
	for i := range actions {
		w.perform(&actions[i], with, now)
	}
	clear(actions)
	*list = actions
	actionLists.Put(list)
	return len(actions) > 0
}

func (w *workerEntry) perform(a *tasktable.Action, with attachment, now time.Time) {
	g := w.gw
	s := w.session.Load() // The table addresses the worker only while it has a session.
	switch a.Kind {
	case tasktable.Welcome:
		s.sendWelcome(a.Tokens)
	case tasktable.Assign:
		s.sends.assign(w, a.Task, with.input, now)
	case tasktable.Cancel:
		s.work.checkUnresponsiveLocked()
		s.sendLocked(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskCancel{
			TaskCancel: &workerv1.TaskCancel{Tokens: a.Tokens, Reason: a.Detail},
		}})
	case tasktable.Reply:
		s.replies.add(a.Task.Token, with.reply)
	case tasktable.ReplyDuplicate:
		s.replies.addUnwanted(a.Task.Token, workerv1.TaskOutcome_TASK_OUTCOME_DUPLICATE)
	case tasktable.ReplyStale:
		s.replies.addUnwanted(a.Task.Token, workerv1.TaskOutcome_TASK_OUTCOME_STALE)
	case tasktable.Reconnect:
		g.trySpawn(func() {
			s.close(wire.Errorf(workerv1.ErrorCode_ERROR_CODE_UNAVAILABLE,
				"the result cannot be stored now; reconnect and send it again"))
		})

	case tasktable.RecordAck:
		g.commands.recordTaskAck(a.Task, a.At)
	case tasktable.RecordSave:
		g.commands.recordSave(a.Task)
	case tasktable.Extend:
		if !a.Task.Acked {
			s.work.status.postponeAck(a.Timeout)
		}
		g.commands.extendDeadline(a.Task, a.Timeout)
	case tasktable.GiveBack, tasktable.TakeBack:
		g.commands.sendStrip(a.Task, a.Strip)
	case tasktable.Blame:
		g.stripFailed(a.Task, a.Detail)

	case tasktable.Withhold:
		g.deps.Orchestrator.WorkerCredits(w.key[:], 0)
	case tasktable.Pause:
		s.work.pauseAfterHandBackLocked()
	case tasktable.Moving:
		s.watch.reportTransfersLocked(s.watch.rate, true)
	case tasktable.Gone:
		g.deps.Orchestrator.WorkerGone(w.key[:])

	case tasktable.Load:
		s.sends.load(w, a.Task, now)
	case tasktable.Record:
		s.work.countTrialResultLocked(&a.Task)
		with.result.accept(a.Task, a.Timing)
	case tasktable.Park:
		s.parked.add(with.result, a.Timing)
	case tasktable.RecordParked:
		if !s.parked.record(a.Task) {
			w.apply(tasktable.ResultLost{Token: a.Task.Token}, attachment{}, now)
		}
	case tasktable.Discard:
		if s != nil { // A session discards its results when it ends.
			s.parked.discard(a.Task.Token)
		}
	case tasktable.Transfer:
		*with.transferred = append(*with.transferred, a.Task)
	case tasktable.CountStale:
		g.count.stale.Add(1)
	}
}
