package tasktable

import "time"

// Wake returns the time at which the table needs a [Tick], or the zero time if it needs none.
func (tb *Table) Wake() time.Time {
	if len(tb.acks) == 0 {
		return tb.due
	}
	return earliest(tb.due, tb.ackDue(tb.acks[0]))
}

// wakeBy requests a Tick no later than at.
func (tb *Table) wakeBy(at time.Time) { tb.due = earliest(tb.due, at) }

// expired reports whether the time at has come. If not, it requests a Tick for that time.
func (tb *Table) expired(at time.Time) bool {
	if tb.now.Before(at) {
		tb.wakeBy(at)
		return false
	}
	return true
}

// earliest returns the earlier time. A zero a counts as never.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

func (tb *Table) tick(e Tick) {
	tb.forwardDueAcks()
	if tb.due.IsZero() || tb.now.Before(tb.due) {
		return
	}
	tb.due = time.Time{}
	if !tb.handshake.until.IsZero() && tb.expired(tb.handshake.until) {
		tb.handshake = handshake{}
	}
	if !tb.link.takeBack.IsZero() && tb.expired(tb.link.takeBack) {
		tb.link.takeBack = time.Time{}
		tb.takeBackExcess()
	}
	tb.expireCancelled()
	tb.expireAwaited(e)
	tb.expireSuspended()
	tb.expireUnclaimed()
	tb.expireOverdue(e)
}

// expireCancelled removes old cancelled tasks. Their removal is not urgent, so one Tick serves many of them.
func (tb *Table) expireCancelled() {
	for t := range tb.in(Cancelled) {
		if tb.now.Before(t.due) {
			tb.wakeBy(latest(t.due, tb.now.Add(cancelledTTL/4)))
			return
		}
		tb.move(t, None)
	}
}

func (tb *Table) expireAwaited(e Tick) {
	if e.Closing {
		return
	}
	for t := range tb.in(Awaited) {
		if !tb.expired(t.due) {
			continue
		}
		// If this process was recently paused, the worker may have been unable to connect.
		t.due = latest(t.due, e.GraceEnd)
		if tb.expired(t.due) {
			tb.stripAbsent(t, t.absence, "the worker did not reconnect in time")
		}
	}
}

func (tb *Table) expireUnclaimed() {
	var tokens []uint64
	for t := range tb.in(Unclaimed) {
		if tb.expired(t.due) {
			tokens = append(tokens, t.Token)
			tb.cancel(t)
		}
	}
	if len(tokens) > 0 {
		tb.emit(Action{Kind: Cancel, Tokens: tokens, Detail: "no member of the cluster has claimed the task"})
	}
}

// timeLimit measures the time of a task whose slot may have no timer for it. Such a task would otherwise keep a core
// busy, and keep a draining gateway waiting, until its slot closes. This concerns lapsed tasks, and all that arrive
// already acknowledged, because another gateway does not say whether they have lapsed.
//
// The task gets its whole time limit once. Only its time in flight counts, because an absent worker may be asleep, and
// a reconnection does not start the measurement again.
type timeLimit struct {
	enforced bool
	used     time.Duration // the time in flight before from
	from     time.Time     // zero unless the limit is enforced and the task is in flight
}

func (l *timeLimit) pause(now time.Time) {
	if !l.from.IsZero() {
		l.used += now.Sub(l.from)
		l.from = time.Time{}
	}
}

// enforceLimit starts or continues the measurement for a task in flight.
func (tb *Table) enforceLimit(t *task) {
	t.limit.enforced = true
	if t.limit.from.IsZero() {
		t.limit.from = tb.now
	}
	tb.wakeBy(tb.overdueAt(t, Tick{}))
}

// overdueAt returns the time at which a task exceeds its limit. Extensions for transfers apply, and the time before the
// end of this process's last pause does not count.
func (tb *Table) overdueAt(t *task, e Tick) time.Time {
	began := latest(t.limit.from.Add(-t.limit.used), e.ResumedAt)
	end := latest(began.Add(t.executionTimeout()), t.deadline.at)
	return latest(end.Add(tb.Config.Margin), e.GraceEnd)
}

func (tb *Table) expireOverdue(e Tick) {
	for t := range tb.in(flightStates...) {
		if t.limit.enforced && tb.expired(tb.overdueAt(t, e)) {
			tb.stop(t, Final, "the resumed task has exceeded its time limit")
		}
	}
}
