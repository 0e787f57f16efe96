package dispatch

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/policy"
)

// A task is overdue if it would have timed out but for a download. Nobody can check a worker's claim that it is
// downloading, and a real download can be slow on purpose. The worker therefore keeps a running task, in case its link
// is slow, but the job goes to another worker too, as it would after a timeout.

// maxUndelayed is the number of groups among which a worker for an overdue task is sought. A job excludes far fewer.
const maxUndelayed = 64

// maxBlindSpares is the number of a cohort's overdue tasks that have spares at once, unless similar tasks show that they
// are late. The source may be slow, and each spare then adds a download that delays all others.
const maxBlindSpares = 4

// Extended records that a download has moved the deadline of a held slot. The original deadline is leftUs away, which
// is negative if it has passed. Call Advance first.
func (m *Matcher) Extended(s Slot, leftUs int64) {
	if _, sl := m.heldSlot(s); sl != nil {
		sl.task.dueUs = max(m.clock.nowUs+leftUs, 1)
	}
}

func (t *task) overdue(nowUs int64) bool { return t.dueUs != 0 && nowUs >= t.dueUs }

// judgeOverdue is like judge, but needs no similar tasks. The time of the fuel limit stands in for theirs. A timeout
// may be shorter than that time, which is therefore reduced until policy.CheckLateness accepts it.
func (c *stragglerCheck) judgeOverdue(t *task) (late lateTask, ok bool) {
	if !t.overdue(c.nowUs) || !t.cohort.bypass || t.job.decided {
		return late, false
	}
	elapsedMs := t.elapsedMs(c.nowUs)
	lateFactor := policy.LateAfterMs(policy.MinLateMs) / policy.MinLateMs
	usualMs := min(queuedMs(t.job.terms.fuel, t.progress.fuelPerMs), elapsedMs/lateFactor)
	return lateTask{task: t, usualMs: usualMs, groups: 1, blind: true}, elapsedMs >= policy.LateAfterMs(usualMs)
}

// undelayed reports whether no download has delayed the worker's oldest task.
func (w *worker) undelayed() bool {
	p := w.progress
	return p == nil || p.running.first == nil || p.running.first.dueUs == 0
}

// noteUndelayed adds one of a group's undelayed workers to the load, if it has any.
func (l *load) noteUndelayed(g *workerGroup) {
	if len(l.undelayed) == maxUndelayed {
		return
	}
	if i := slices.IndexFunc(g.members, (*worker).undelayed); i >= 0 {
		l.undelayed = append(l.undelayed, g.members[i])
	}
}

// canReplace reports whether another worker, busy or not, could take an overdue task. If all of them wait for
// downloads, the source is slow, and moving the task would gain nothing.
func (c *stragglerCheck) canReplace(t lateTask, l *load) bool {
	if t.started && t.blind && c.overdueSpares[t.cohort] >= maxBlindSpares {
		return false
	}
	b := t.job.exclusions()
	eligible := func(w *worker) bool { return !b.excludes(w, false) }
	return slices.ContainsFunc(l.undelayed, eligible) || c.elsewhere(Slot{Job: t.job.id, Number: t.slot})
}

// countSpare adds a task to overdueSpares if it is overdue and has a spare.
func (c *stragglerCheck) countSpare(t *task) {
	if t.asked && t.started && t.overdue(c.nowUs) {
		c.overdueSpares[t.cohort]++
	}
}
