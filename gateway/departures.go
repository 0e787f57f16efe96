package gateway

import (
	"math"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// maxLapsedTasks limits lapsedTasks. The result of a task that has been forgotten is stale.
const maxLapsedTasks = 1 << 16

// lapsedTasks holds the tasks that were taken from workers that could not be reached, until their slots
// close. If such a worker returns with the task, the gateway treats it like any other, and the slot
// decides whether it still accepts the result. It is safe for concurrent use.
type lapsedTasks struct {
	tasks *lru.Cache[lapsedKey, actors.Task]
}

type lapsedKey struct {
	worker [32]byte
	token  uint64
}

func newLapsedTasks() lapsedTasks {
	tasks, _ := lru.New[lapsedKey, actors.Task](maxLapsedTasks) // It fails only for a size below 1.
	return lapsedTasks{tasks: tasks}
}

func (l lapsedTasks) add(t actors.Task) {
	t.Acked = true // The task is never sent again, and its slot would refuse an acknowledgement.
	l.tasks.Add(lapsedKey{worker: [32]byte(t.Worker), token: t.Token}, t)
}

// take removes and returns those of a worker's lapsed tasks that have one of the tokens.
func (l lapsedTasks) take(worker [32]byte, tokens ...uint64) (found []actors.Task) {
	for _, token := range tokens {
		key := lapsedKey{worker: worker, token: token}
		if t, ok := l.tasks.Peek(key); ok && l.tasks.Remove(key) {
			found = append(found, t)
		}
	}
	return found
}

// startLateRecording is like startRecording for a task that timed out while the connection survived,
// as after a short sleep. It returns nil if the token is not that of such a task.
func (ws *workState) startLateRecording(token uint64) *task {
	found := ws.gw.lapsed.take(ws.key, token)
	if len(found) == 0 || !ws.mayRun(found[0].Spec.GetPool()) {
		return nil
	}
	t := &task{Task: found[0], acked: true}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.tasks.addRecording(t)
	ws.countTrialResultLocked(t)
	return t
}

// recallOverdueTasks enforces the deadline of lapsed tasks that the worker has resumed. Their slots have no timer for
// them, so they would otherwise keep a core busy, and keep Gateway.Drain waiting, until their slots close.
//
// A task that comes from another member does not say whether it has lapsed, so this applies to every inherited task.
// It gets its whole time limit again, any extension for transfers, and SettleTimeout as a margin, so a slot that has a
// timer acts first. Time before resumedAt, the end of this process's last pause, does not count.
func (s *session) recallOverdueTasks(now, resumedAt time.Time) {
	var overdue []uint64
	cutoff := now.Add(-s.gw.cfg.SettleTimeout)
	s.work.mu.Lock()
	for token, t := range s.work.tasks.inFlight {
		if t.inherited.IsZero() {
			continue
		}
		ran := min(cutoff.Sub(t.inherited), cutoff.Sub(resumedAt))
		if ran > time.Duration(t.ExecutionTimeoutMs)*time.Millisecond && t.deadline.Before(cutoff) {
			overdue = append(overdue, token)
		}
	}
	s.work.mu.Unlock()
	if len(overdue) == 0 || s.gw.inPauseGrace() {
		return
	}
	for _, token := range overdue {
		s.recall(token, "the resumed task has exceeded its time limit")
	}
}

// departure describes a task of a worker that is leaving now.
func (c *workerConn) departure(t *task) *eventv1.Departure {
	since := func(at time.Time) uint32 { return uint32(min(time.Since(at).Milliseconds(), math.MaxUint32)) }
	return &eventv1.Departure{Started: t.started, ElapsedMs: since(t.since), ConnectedMs: since(c.began)}
}

// stripEnded gives back a task of a session that has ended.
func (cs *commandSender) stripEnded(t *task, why eventv1.StripReason, detail string) {
	c := &eventv1.StripSlot{Token: t.Token, Reason: why, Detail: detail}
	if why == eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED {
		c.Departure = t.departure
		if c.Departure == nil { // The session was at another member, so nothing is known about it.
			c.Departure = new(eventv1.Departure)
		}
	}
	cs.sendStrip(t.Task, c)
}

// stripAbsent is like stripEnded for a worker that has not reconnected, and may still be computing.
func (g *Gateway) stripAbsent(t *task, why eventv1.StripReason, detail string) {
	if t.crossedDrain && why == eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED {
		g.commands.sendStrip(t.Task, &eventv1.StripSlot{
			Token:     t.Token,
			Reason:    eventv1.StripReason_STRIP_REASON_DRAINED,
			Detail:    "the worker left before the task arrived",
			Departure: &eventv1.Departure{ConnectedMs: t.departure.GetConnectedMs()},
		})
		return
	}
	if why == eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED || why == eventv1.StripReason_STRIP_REASON_NOT_RESUMED {
		g.lapsed.add(t.Task)
	}
	g.commands.stripEnded(t, why, detail)
}
