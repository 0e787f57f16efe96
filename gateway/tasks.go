package gateway

import (
	"crypto/ed25519"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// Deliver passes an attempt to its worker's session. If restored is set, the attempt was delivered
// before a restart, and it is kept until the worker reconnects and reports whether it still holds
// it. Deliver does not block.
func (g *Gateway) Deliver(t actors.Task, restored bool) {
	if len(t.Worker) != ed25519.PublicKeySize {
		g.commands.strip(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, "the worker's key is malformed")
		return
	}
	e := tasktable.Deliver{Task: t}
	if restored {
		e = g.restoredTask(t)
	}
	w := g.lockWorker([32]byte(t.Worker))
	defer w.unlock()
	w.deliverLocked(e)
}

func (g *Gateway) restoredTask(t actors.Task) tasktable.Deliver {
	return tasktable.Deliver{Task: t, Origin: tasktable.Restored, Grace: g.restartGrace()}
}

// deliverLocked adds the status of the worker's session to e, and applies it. The caller holds mu.
func (w *workerEntry) deliverLocked(e tasktable.Deliver) {
	if s := w.session.Load(); s != nil {
		e.Forbidden = !s.mayRun(e.Task.Spec.GetPool())
		e.Draining = s.work.status.draining
		e.Unresponsive = s.work.checkUnresponsiveLocked()
	}
	w.step(e)
}

// grace returns a grace period that begins now. If this process was recently paused, or cannot accept workers because
// the log is unavailable, the period is extended and the worker is not blamed.
func (g *Gateway) grace(d time.Duration, why eventv1.StripReason) tasktable.Grace {
	until := time.Now().Add(d)
	if _, graceEnd := g.lastPause(); graceEnd.After(until) {
		return tasktable.Grace{Until: graceEnd, Reason: eventv1.StripReason_STRIP_REASON_NOT_RESUMED}
	}
	return tasktable.Grace{Until: until, Reason: why}
}

// restartGrace returns the grace period for a worker whose absence is the orchestrator's fault.
func (g *Gateway) restartGrace() tasktable.Grace {
	return g.grace(g.cfg.ReconnectGrace, eventv1.StripReason_STRIP_REASON_NOT_RESUMED)
}

// Recall tells a worker to drop an attempt. It does not block.
func (g *Gateway) Recall(worker []byte, token uint64, reason string) {
	if len(worker) != ed25519.PublicKeySize {
		return
	}
	g.stepWorker([32]byte(worker), tasktable.Recall{Token: token, Reason: parseRecall(reason), Detail: clip(reason)})
}

// parseRecall classifies the text of a recall, which is all that slots and other members send.
func parseRecall(text string) tasktable.RecallReason {
	switch {
	case assignment.RecalledForAbsence(text):
		return tasktable.Absent
	case assignment.AcceptsLateResult(text):
		return tasktable.TimedOut
	}
	return tasktable.Final
}

func (s *session) handleProgress(m *workerv1.TaskProgress) {
	if m.GetDownloading() {
		s.watch.handleDownloadReport(m.GetToken())
		return
	}
	if m.GetSaved() {
		s.work.step(tasktable.Saved{Token: m.GetToken()})
	}
	isReport := m.GetFuel() > 0 || m.GetStdout() != "" || m.GetStderr() != ""
	if !isReport && s.gw.deps.Progress == nil {
		return
	}
	var t actors.Task
	var held bool
	s.work.withTable(func(w *workerEntry) {
		t, held = w.table.Task(m.GetToken())
		if held && isReport {
			w.keepReportLocked(t, m)
		}
	})
	if !held {
		s.gw.count.stale.Add(1)
		return
	}
	if s.gw.deps.Progress != nil {
		s.gw.deps.Progress(s.key[:], t.Job, t.Slot, m.GetPermille())
	}
}

// handleTaskFailed gives a task back to its slot because the worker could not run it or is leaving.
func (ws *workState) handleTaskFailed(m *workerv1.TaskFailed) {
	ws.withTable(func(w *workerEntry) {
		w.step(tasktable.Failed{
			Token:      m.GetToken(),
			Detail:     strings.Clone(clip(m.GetDetail())), // The table may keep it, but must not keep the rest.
			HandedBack: m.GetHandedBack(),
			NotStarted: m.GetNotStarted(),
			Draining:   ws.status.draining,
		})
	})
}

// handBackPause is the time for which a worker gets no tasks after it has handed one back. A hand-back is free of
// blame, so a worker could otherwise sift through tasks faster than by reconnecting.
const handBackPause = time.Second

// pauseAfterHandBackLocked begins that pause. The caller holds the session's lock.
func (ws *workState) pauseAfterHandBackLocked() {
	if ws.status.handedBack {
		return
	}
	ws.status.handedBack = true
	ws.publishLocked()
	time.AfterFunc(handBackPause, func() { ws.updateStatus(func(w *workStatus) { w.handedBack = false }) })
}
