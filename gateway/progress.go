package gateway

import (
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

const (
	// maxLead limits how long a transfer that was fast counts as making progress after it has stopped.
	maxLead = 5 * time.Second
	// watchInterval is the time between two checks of a session's transfers.
	watchInterval = 500 * time.Millisecond
	// A deadline that is less than extensionMargin away is moved to extension from now.
	extensionMargin, extension = 5 * time.Second, 15 * time.Second
)

// pace compares a transfer with policy.MinTransferRate.
type pace struct {
	// due is the time by which a transfer at the minimum rate would have got as far.
	due time.Time
}

// start begins a transfer after a time without any.
func (p *pace) start(now time.Time) {
	if p.due.Before(now) {
		p.due = now
	}
}

// advance counts n transferred bytes.
func (p *pace) advance(n uint64, now time.Time) {
	p.due = p.due.Add(transferTime(n))
	if limit := now.Add(maxLead); p.due.After(limit) {
		p.due = limit
	}
}

// lag returns how far the transfer is behind the minimum rate. It is negative if it makes progress.
func (p *pace) lag(now time.Time) time.Duration { return now.Sub(p.due) }

// transferTime returns the time that n bytes take at policy.MinTransferRate.
func transferTime(n uint64) time.Duration {
	return time.Duration(n) * (time.Second / policy.MinTransferRate)
}

// transferWatch extends the deadlines of a session's tasks while transfers delay them. Its timer
// runs only during transfers.
type transferWatch struct {
	*workerConn
	work    *workState
	sends   *sendQueue
	running atomic.Bool // a call of checkTransfers is scheduled

	// work.mu guards the fields below.
	download  pace
	confirmed uint64 // socket.Delivery.Confirmed at the last check
	busy      bool   // data was unconfirmed at the last check
	rate      uint64 // the linkRate that the dispatcher has
	// token and size describe the last watched upload. expected is set if its task allows it.
	token, size uint64
	expected    bool
	recalls     recentRecalls
	reports     downloadReports
}

// taskProgress is the state of a task that the transferWatch needs.
type taskProgress struct {
	deadline time.Time // the slot's current deadline, as far as this gateway knows; zero if it does not
	extendAt time.Time // from this time on, a transfer extends the deadline
	sending  bool      // the input has yet to be passed to the connection
	inputEnd uint64    // socket.Delivery.Sent after the input
	// lastUpload is the number of the session's last upload that can delay the task; 0 until one has.
	lastUpload uint64
	download   downloadTime
}

func (p *taskProgress) setDeadline(deadline, now time.Time) {
	p.deadline, p.extendAt = deadline, deadline.Add(-min(extensionMargin, deadline.Sub(now)/2))
}

// start starts the transferWatch unless it is running.
func (w *transferWatch) start() {
	if !w.running.Load() && w.running.CompareAndSwap(false, true) {
		time.AfterFunc(watchInterval, w.checkTransfers)
	}
}

// watchUpload watches the payload that m announces. It can extend deadlines only if its task is in
// flight or has just been recalled, and allows its size. Otherwise a worker could keep its tasks by
// sending arbitrary data. A worker can invent an orphan, so its result counts only once a slot has
// claimed it.
func (w *transferWatch) watchUpload(m *workerv1.TaskResult) {
	w.work.mu.Lock()
	w.token = m.GetToken()
	w.size = m.GetOutputSize()
	if t := w.work.tasks.get(w.token); t != nil {
		w.expected = w.size <= w.outputLimit(t.Task)
	} else {
		w.expected = w.recalls.take(w.token, w.size, time.Now())
	}
	w.work.mu.Unlock()
	w.start()
}

// orphanClaimed notes that a slot has adopted or recalled an orphan, and reports whether the last
// watched upload is its result.
func (w *transferWatch) orphanClaimed(token, maxOutput uint64) bool {
	if w.token != token {
		return false
	}
	w.expected = w.size <= maxOutput
	return true
}

// checkTransfers extends deadlines, and gives back the tasks that can no longer be sent in time.
func (w *transferWatch) checkTransfers() {
	// start does nothing while running is set. It is cleared first, so that a transfer which begins during this check
	// schedules the next one.
	w.running.Store(false)
	now := time.Now()
	w.work.mu.Lock()
	if w.work.ended {
		w.work.mu.Unlock()
		return
	}
	delayed, active := w.delayedTasksLocked(now)
	late := w.sends.removeWaitingLocked(func(t *task) bool { return t.deadline.Sub(now) < giveBackMargin })
	w.work.mu.Unlock()
	for _, t := range delayed {
		w.gw.commands.extendDeadline(t, extension)
	}
	for _, t := range late {
		w.gw.commands.strip(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, "earlier inputs for the worker have stalled")
	}
	if active {
		w.start()
	}
}

// reportTransfersLocked tells the dispatcher of a new link rate or of a transfer that makes progress.
// The caller holds work.mu.
func (w *transferWatch) reportTransfersLocked(rate uint64, moving bool) {
	if o, ok := w.gw.deps.Orchestrator.(transferObserver); ok && (moving || rate != w.rate) {
		w.rate = rate
		o.WorkerTransferred(w.key[:], rate, moving)
	}
}

// delayedTasksLocked returns the tasks whose deadlines are near and that wait for a transfer which
// makes progress, and notes their new deadlines. active reports whether transfers still need
// watching. The caller holds work.mu.
func (w *transferWatch) delayedTasksLocked(now time.Time) (delayed []actors.Task, active bool) {
	d := w.conn.Delivery()
	if !w.busy {
		w.download.start(now.Add(-watchInterval))
	}
	w.download.advance(d.Confirmed-w.confirmed, now)
	w.confirmed = d.Confirmed
	w.busy = d.Confirmed < d.Marked
	downloading := w.download.lag(now) < 0
	uploads, pending, lag := w.in.upload.status(now)
	uploading := w.expected && lag < 0
	moving := (downloading && w.busy) || (uploading && pending)
	w.reportTransfersLocked(d.Rate, moving)
	for _, t := range w.work.tasks.inFlight {
		inputOnItsWay := t.sending || d.Confirmed < t.inputEnd
		switch {
		case now.Before(t.extendAt):
			continue
		// A worker cannot acknowledge a task until its input has arrived.
		case downloading && !t.acked && inputOnItsWay:
		// The task's acknowledgement or result may be queued behind the results of the tasks that
		// the worker holds now. Later uploads are no excuse, or a busy worker could keep it for ever.
		case uploading && t.lastUpload == 0:
			t.lastUpload = uploads + uint64(len(w.work.tasks.inFlight))
		case uploading && uploads <= t.lastUpload:
		default:
			continue
		}
		t.setDeadline(now.Add(extension), now)
		delayed = append(delayed, t.Task)
		if !t.acked {
			w.work.status.postponeAck(extension)
		}
	}
	transferring := w.busy || downloading || uploading || len(w.sends.waiting) > 0
	// A pending upload also delays the tasks that are delivered or adopted before it ends.
	return delayed, pending || len(w.work.tasks.inFlight) > 0 && transferring
}
